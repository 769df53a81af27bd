//! The inventory as a cryptography bill of materials of CycloneDX 1.6: a component for each key, and one for each algorithm.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use strongroom_audit::json::time;

use super::KeyRow;
use super::row::optional_time;

/// Collects the algorithms of the keys so far.
#[derive(Default)]
pub(super) struct CbomBuilder {
    algorithms: BTreeMap<String, Value>,
}

impl CbomBuilder {
    /// The document up to its first component.
    pub(super) fn opening(now_ms: u64) -> String {
        let tool = json!({ "type": "application", "name": "strongroom", "version": env!("CARGO_PKG_VERSION") });
        let metadata = json!({ "timestamp": time(now_ms), "tools": { "components": [tool] } });
        format!(
            r#"{{"bomFormat":"CycloneDX","specVersion":"1.6","version":1,"metadata":{metadata},"components":["#
        )
    }

    pub(super) fn key_component(&mut self, row: &KeyRow, now_ms: u64) -> Value {
        let KeyRow { entry, listed, activity } = row;
        let algorithm = format!("algorithm/{}", entry.algorithm);
        self.algorithms
            .entry(algorithm.clone())
            .or_insert_with_key(|reference| algorithm_component(reference, row));
        // `active` would be a guess: a KMIP object's state is its gateway's.
        let state = if listed.deleted_ms > 0
            || entry.replaced
            || (1..=now_ms).contains(&entry.expires_ms)
        {
            Some("deactivated")
        } else {
            listed.is_disabled.then_some("suspended")
        };
        let material = without_nulls(json!({
            "type": format!("{}-key", entry.class),
            "id": row.reference(),
            "state": state,
            "algorithmRef": algorithm,
            "size": Some(listed.size_bits).filter(|bits| *bits > 0),
            "creationDate": optional_time(listed.created_ms),
            "expirationDate": optional_time(entry.expires_ms),
            "securedBy": { "mechanism": "Software" },
        }));
        let properties = [
            ("owner", Some(entry.owner.clone())),
            ("belongs-to", Some(format!("key/{:#018x}", entry.key)).filter(|_| entry.key != 0)),
            ("extractable", Some(row.has("extractable").to_string())),
            ("last-use", optional_time(activity.last.time_ms)),
            ("unused-since", row.unused_since_ms().map(time)),
            ("may-be-in-use-elsewhere", row.elsewhere().map(str::to_owned)),
        ];
        let properties = properties.into_iter().filter_map(|(name, value)| {
            Some(json!({ "name": format!("strongroom:{name}"), "value": value? }))
        });
        json!({
            "type": "cryptographic-asset",
            "bom-ref": format!("key/{}", row.reference()),
            "name": if entry.label.is_empty() { row.key_name() } else { entry.label.clone() },
            "cryptoProperties": { "assetType": "related-crypto-material", "relatedCryptoMaterialProperties": material },
            "properties": Value::from_iter(properties),
        })
    }

    pub(super) fn algorithm_components(self) -> impl Iterator<Item = Value> {
        self.algorithms.into_values()
    }
}

fn algorithm_component(reference: &str, KeyRow { entry, listed, .. }: &KeyRow) -> Value {
    // RSA and the Weierstrass curves serve several primitives.
    let primitives = [
        ("AES", "block-cipher"),
        ("3DES", "block-cipher"),
        ("DES", "block-cipher"),
        ("ChaCha20", "stream-cipher"),
        ("ml-kem", "kem"),
        ("ml-dsa", "signature"),
        ("slh-dsa", "signature"),
        ("DSA", "signature"),
        ("ed", "signature"),
        ("x", "key-agree"),
        ("DH", "key-agree"),
    ];
    let primitive = primitives.into_iter().find(|(prefix, _)| entry.algorithm.starts_with(prefix));
    json!({
        "type": "cryptographic-asset",
        "bom-ref": reference,
        "name": entry.algorithm,
        "cryptoProperties": {
            "assetType": "algorithm",
            "algorithmProperties": {
                "primitive": primitive.map_or("unknown", |(_, primitive)| primitive),
                "executionEnvironment": "software-plain-ram",
                "certificationLevel": ["none"],
                "classicalSecurityLevel": listed.strength_bits,
                "nistQuantumSecurityLevel": listed.quantum_category,
            },
        },
    })
}

/// The schema allows no `null`.
fn without_nulls(mut object: Value) -> Value {
    object
        .as_object_mut()
        .into_iter()
        .for_each(|members: &mut Map<_, _>| members.retain(|_, value| !value.is_null()));
    object
}
