//! The inventory as a cryptography bill of materials of CycloneDX 1.6: a component for each key, and one for each algorithm.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};
use strongroom_audit::json::time;
use strongroom_crypto::Curve;
use strongroom_pki::ObjectIdentifier;

use super::KeyRow;
use super::row::optional_time;

/// Each attribute that allows a use, and CycloneDX's function for it.
const FUNCTIONS: [(&str, &str); 9] = [
    ("sign", "sign"),
    ("verify", "verify"),
    ("encrypt", "encrypt"),
    ("decrypt", "decrypt"),
    ("wrap", "encrypt"),
    ("unwrap", "decrypt"),
    ("derive", "keyderive"),
    ("encapsulate", "encapsulate"),
    ("decapsulate", "decapsulate"),
];

/// The beginning of an algorithm's name, its primitive if it has only one, and its identifier if no mode is part of that.
const ALGORITHMS: [(&str, Option<&str>, Option<&str>); 19] = [
    ("AES", Some("block-cipher"), Some("2.16.840.1.101.3.4.1")),
    ("3DES", Some("block-cipher"), None),
    ("DES", Some("block-cipher"), None),
    ("ChaCha20", Some("stream-cipher"), None),
    ("RSA", None, Some("1.2.840.113549.1.1.1")),
    ("DSA", Some("signature"), Some("1.2.840.10040.4.1")),
    ("DH", Some("key-agree"), Some("1.2.840.113549.1.3.1")),
    ("x25519", Some("key-agree"), Some("1.3.101.110")),
    ("x448", Some("key-agree"), Some("1.3.101.111")),
    ("ed25519", Some("signature"), Some("1.3.101.112")),
    ("ed448", Some("signature"), Some("1.3.101.113")),
    ("ml-dsa-44", Some("signature"), Some("2.16.840.1.101.3.4.3.17")),
    ("ml-dsa-65", Some("signature"), Some("2.16.840.1.101.3.4.3.18")),
    ("ml-dsa-87", Some("signature"), Some("2.16.840.1.101.3.4.3.19")),
    ("ml-kem-512", Some("kem"), Some("2.16.840.1.101.3.4.4.1")),
    ("ml-kem-768", Some("kem"), Some("2.16.840.1.101.3.4.4.2")),
    ("ml-kem-1024", Some("kem"), Some("2.16.840.1.101.3.4.4.3")),
    ("slh-dsa", Some("signature"), None),
    ("unreadable", Some("unknown"), None),
];

/// Collects the algorithms of the keys so far.
#[derive(Default)]
pub(super) struct CbomBuilder {
    /// By reference, each with the functions that its keys allow.
    algorithms: BTreeMap<String, (Value, BTreeSet<&'static str>)>,
}

impl CbomBuilder {
    /// The document up to its first component.
    pub(super) fn opening(now_ms: u64, cluster_id: &str) -> String {
        let tool = json!({ "type": "application", "name": "strongroom", "version": env!("CARGO_PKG_VERSION") });
        let cluster = json!({ "type": "platform", "bom-ref": "cluster", "name": cluster_id });
        let metadata = json!({ "timestamp": time(now_ms), "tools": { "components": [tool] }, "component": cluster });
        format!(
            r#"{{"bomFormat":"CycloneDX","specVersion":"1.6","version":1,"metadata":{metadata},"components":["#
        )
    }

    pub(super) fn key_component(&mut self, row: &KeyRow, now_ms: u64) -> Value {
        let KeyRow { entry, listed, activity } = row;
        let known = ALGORITHMS.iter().find(|(prefix, ..)| entry.algorithm.starts_with(prefix));
        let (algorithm, primitive) = match known {
            Some((_, Some(primitive), _)) => (format!("algorithm/{}", entry.algorithm), *primitive),
            _ => {
                let primitive = primitive_by_use(row);
                (format!("algorithm/{}/{primitive}", entry.algorithm), primitive)
            }
        };
        let (_, functions) =
            self.algorithms.entry(algorithm.clone()).or_insert_with_key(|reference| {
                let oid = known.and_then(|(.., oid)| *oid);
                (algorithm_component(reference, primitive, oid, row), BTreeSet::new())
            });
        functions.extend(FUNCTIONS.iter().filter(|(flag, _)| row.has(flag)).map(|(_, it)| *it));
        functions.extend(row.has("local").then_some("keygen"));
        let has_ended =
            listed.deleted_ms > 0 || entry.replaced || (1..=now_ms).contains(&entry.expires_ms);
        let state = match (has_ended, listed.is_disabled) {
            (true, _) => Some("deactivated"),
            (false, true) => Some("suspended"),
            // Only its gateway knows the state of a KMIP object.
            (false, false) => (!entry.label.starts_with("kmip/")).then_some("active"),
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
            ("quantum-safe", Some(row.is_quantum_safe().to_string())),
            ("key-name", Some(entry.name().to_owned()).filter(|it| *it != entry.label)),
            ("belongs-to", (entry.key != 0).then(|| format!("key/{:#018x}", entry.key))),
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
            "version": entry.version.to_string(),
            "tags": Value::from_iter(listed.tags.iter().map(|(name, value)| format!("{name}={value}"))),
            "cryptoProperties": { "assetType": "related-crypto-material", "relatedCryptoMaterialProperties": material },
            "properties": Value::from_iter(properties),
        })
    }

    pub(super) fn algorithm_components(self) -> impl Iterator<Item = Value> {
        self.algorithms.into_values().map(|(mut component, functions)| {
            component["cryptoProperties"]["algorithmProperties"]["cryptoFunctions"] =
                json!(functions);
            component
        })
    }
}

/// RSA, the Weierstrass curves and generic secrets serve several primitives.
fn primitive_by_use(row: &KeyRow) -> &'static str {
    let has_any = |flags: &[&str]| flags.iter().any(|flag| row.has(flag));
    let (signs, derives) = (has_any(&["sign", "verify"]), has_any(&["derive"]));
    let encrypts = has_any(&["encrypt", "decrypt", "wrap", "unwrap"]);
    match (&*row.entry.class, row.entry.algorithm.starts_with("RSA")) {
        ("secret", _) if signs => "mac",
        ("secret", _) if derives => "kdf",
        ("secret", _) => "other",
        (_, true) if encrypts || !signs => "pke",
        (_, false) if derives && !signs => "key-agree",
        _ => "signature",
    }
}

fn algorithm_component(reference: &str, primitive: &str, oid: Option<&str>, row: &KeyRow) -> Value {
    let KeyRow { entry, listed, .. } = row;
    let name = entry.algorithm.as_str();
    let weierstrass = Curve::ALL.into_iter().find(|it| it.name() == name);
    // The names of neuromancer.sk/std, as the specification asks.
    let curve = match name {
        "ed25519" => Some("Ed25519"),
        "ed448" => Some("Ed448"),
        "x25519" => Some("Curve25519"),
        "x448" => Some("Curve448"),
        _ => weierstrass.map(Curve::name),
    };
    let slh_dsa = name.strip_prefix("slh-dsa-");
    let parameter_set = slh_dsa.or_else(|| Some(name.rsplit_once('-')?.1)).map(str::to_owned);
    let parameter_set = parameter_set.or_else(|| weierstrass.map(|it| it.bits().to_string()));
    let of_curve =
        weierstrass.and_then(|it| ObjectIdentifier::from_bytes(it.params().get(2..)?).ok());
    let oid = (oid.map(str::to_owned).or_else(|| slh_dsa_oid(slh_dsa?)))
        .or(of_curve.map(|it| it.to_string()));
    let properties = without_nulls(json!({
        "primitive": primitive,
        "parameterSetIdentifier": parameter_set,
        "curve": curve,
        "executionEnvironment": "software-plain-ram",
        "certificationLevel": ["none"],
        "classicalSecurityLevel": listed.strength_bits,
        "nistQuantumSecurityLevel": listed.quantum_category,
    }));
    let crypto = json!({ "assetType": "algorithm", "algorithmProperties": properties, "oid": oid });
    json!({
        "type": "cryptographic-asset",
        "bom-ref": reference,
        "name": name,
        "cryptoProperties": without_nulls(crypto),
    })
}

/// NIST numbers the parameter sets from 20 on, those with SHA-2 first.
fn slh_dsa_oid(parameter_set: &str) -> Option<String> {
    let (hash, size) = parameter_set.split_once('-')?;
    let place =
        ["128s", "128f", "192s", "192f", "256s", "256f"].iter().position(|it| *it == size)?;
    Some(format!("2.16.840.1.101.3.4.3.{}", place + if hash == "sha2" { 20 } else { 26 }))
}

/// The schema allows no `null`.
fn without_nulls(mut object: Value) -> Value {
    object
        .as_object_mut()
        .into_iter()
        .for_each(|members: &mut Map<_, _>| members.retain(|_, value| !value.is_null()));
    object
}
