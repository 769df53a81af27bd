//! One key as the HSM describes it, and as the CLI shows it.

use cryptoki_sys::*;
use serde_json::{Map, Value, json};
use strongroom_client::Call as _;
use strongroom_crypto::{Curve, Scheme};
use strongroom_wire::message::KeyInfoReply;
use strongroom_wire::vendor::CKA_STRONGROOM_XPUB;

use crate::attributes::{self, AttributeSpec, ROWS, ValueFormat};
use crate::commands::{Session, rules};
use crate::ec_point;
use crate::error::Result;
use crate::key_file::PublicKeyParts;

/// The readable attributes of one key.
pub(crate) struct KeyAttributes {
    /// Its handle: the key reference.
    pub(crate) handle: u64,
    values: Vec<(u64, Vec<u8>)>,
}

impl Session {
    /// Reads all attributes of the table, in one request.
    pub(crate) fn read_all(&mut self, handle: u64) -> Result<KeyAttributes> {
        let stored = ROWS.iter().filter(|row| row.shape != ValueFormat::Computed);
        self.read(
            handle,
            stored
                .map(|row| row.cka)
                .chain([CKA_VALUE_LEN, CKA_PUBLIC_KEY_INFO, CKA_STRONGROOM_XPUB])
                .collect(),
        )
    }

    /// Reads some attributes, in one request. Omits missing and unreadable ones.
    pub(crate) fn read(&mut self, handle: u64, kinds: Vec<u64>) -> Result<KeyAttributes> {
        // Straight to the backend: reading attributes must not carry the command's approvals.
        let replies = self.backend.get_attributes(handle, kinds)?;
        let present = replies.iter().filter(|reply| reply.status == CKR_OK);
        let values = present.map(|reply| (reply.kind, reply.value.clone())).collect();
        Ok(KeyAttributes { handle, values })
    }
}

impl KeyAttributes {
    /// An attribute's value.
    pub(crate) fn value(&self, cka: u64) -> Option<&[u8]> {
        self.values.iter().find(|(kind, _)| *kind == cka).map(|(_, value)| value.as_slice())
    }

    fn number(&self, cka: u64) -> Option<u64> {
        self.value(cka)?.try_into().ok().map(u64::from_le_bytes)
    }

    /// CKA_CLASS.
    pub(crate) fn class(&self) -> Option<u64> {
        self.number(CKA_CLASS)
    }

    /// CKA_KEY_TYPE.
    pub(crate) fn key_type(&self) -> Option<u64> {
        self.number(CKA_KEY_TYPE)
    }

    /// The curve of an EC key.
    pub(crate) fn curve(&self) -> Option<Curve> {
        self.value(CKA_EC_PARAMS).and_then(Curve::from_params)
    }

    /// The algorithm of a key that is neither RSA nor on one of the curves of [`Curve`].
    fn scheme(&self) -> Option<Scheme> {
        let of_curve = || self.value(CKA_EC_PARAMS).and_then(Scheme::from_params);
        of_curve().or_else(|| {
            Scheme::from_parameter_set(self.key_type()?, self.number(CKA_PARAMETER_SET)?)
        })
    }

    /// The public half of a key of a pair, if the key gives it.
    pub(crate) fn public_part(&self) -> Option<PublicKeyParts> {
        if let Some(spki) = self.value(CKA_PUBLIC_KEY_INFO).filter(|spki| !spki.is_empty()) {
            return PublicKeyParts::from_spki(spki);
        }
        match self.key_type()? {
            CKK_RSA => Some(PublicKeyParts::Rsa {
                modulus: self.value(CKA_MODULUS)?.to_vec(),
                exponent: self.value(CKA_PUBLIC_EXPONENT)?.to_vec(),
            }),
            CKK_EC => Some(PublicKeyParts::Ec {
                curve: self.curve()?,
                point: ec_point::decode(self.value(CKA_EC_POINT)?)?.to_vec(),
            }),
            _ => None,
        }
    }

    /// The label, as text.
    pub(crate) fn label(&self) -> String {
        String::from_utf8_lossy(self.value(CKA_LABEL).unwrap_or_default()).into_owned()
    }

    /// `0x` and sixteen digits.
    pub(crate) fn reference(&self) -> String {
        Self::reference_of(self.handle)
    }

    /// The same for a handle.
    pub(crate) fn reference_of(handle: u64) -> String {
        format!("0x{handle:016x}")
    }

    /// The short form of `key list`.
    pub(crate) fn brief(&self) -> Value {
        json!({ "key-reference": self.reference(), "attributes": { "label": self.label() } })
    }

    /// The long form, with owner and sharers.
    pub(crate) fn full(&self, info: &KeyInfoReply) -> Value {
        let users = |names: &[String]| -> Vec<Value> {
            let users = names.iter();
            users.map(|name| json!({ "username": name, "key-coverage": "full" })).collect()
        };
        let access = info.access.clone().unwrap_or_default();
        let owners =
            if info.owner.is_empty() { &[][..] } else { std::slice::from_ref(&info.owner) };
        let mut key = json!({
            "key-reference": self.reference(),
            "key-info": {
                "key-owners": users(owners),
                "shared-users": users(&access.shared_users),
                "key-quorum-values": {
                    "manage-key-quorum-value": access.manage_quorum,
                    "use-key-quorum-value": access.use_quorum
                },
                "cluster-coverage": "full"
            },
            "attributes": self.attributes()
        });
        if !access.approvers.is_empty() {
            let approvers = access.approvers.iter().map(|it| json!({ "username": it.user, "key": crate::commands::request_words::fingerprint(&it.public_key) }));
            key["key-info"]["approvers"] = approvers.collect();
        }
        // Only for keys with rules, which CloudHSM lacks.
        for (name, value) in info.rules.iter().flat_map(rules::shown) {
            key[name] = value;
        }
        key
    }

    /// All attributes that this key has, in the table's order.
    pub(crate) fn attributes(&self) -> Map<String, Value> {
        let xpub = self.value(CKA_STRONGROOM_XPUB).filter(|xpub| !xpub.is_empty());
        ROWS.iter()
            .filter_map(|row| self.show(row).map(|value| (row.name.to_owned(), value)))
            .chain(xpub.map(|xpub| ("xpub".to_owned(), json!(String::from_utf8_lossy(xpub)))))
            .collect()
    }

    fn show(&self, row: &AttributeSpec) -> Option<Value> {
        let value = self.value(row.cka);
        let named = |table: &[(&str, u64)]| {
            let number = self.number(row.cka)?;
            let name = table.iter().find(|(_, known)| *known == number).map(|(name, _)| *name);
            Some(name.map_or_else(|| json!(format!("0x{number:x}")), |name| json!(name)))
        };
        match row.shape {
            ValueFormat::Flag => Some(json!(match value {
                Some(bytes) => bytes == [1],
                // A usage that the class lacks is false. A public key is always extractable.
                None => row.cka == CKA_EXTRACTABLE && self.class() == Some(CKO_PUBLIC_KEY),
            })),
            ValueFormat::Text => Some(json!(self.label())),
            ValueFormat::Identifier => Some(match value {
                Some([]) | None => json!(""),
                Some(bytes) => json!(attributes::to_hex(bytes)),
            }),
            // A generic secret has no check value: CloudHSM leaves it out.
            ValueFormat::Hex => {
                value.filter(|v| !v.is_empty()).map(|v| json!(attributes::to_hex(v)))
            }
            ValueFormat::Point => match value.and_then(ec_point::decode) {
                Some(point) => Some(json!(attributes::to_hex(point))),
                // A private key of PKCS#11 has no CKA_EC_POINT; CloudHSM shows it all the same.
                None => match self.public_part()? {
                    PublicKeyParts::Ec { point, .. } => Some(json!(attributes::to_hex(&point))),
                    _ => None,
                },
            },
            ValueFormat::MlDsa if self.key_type() == Some(CKK_ML_DSA) => named(attributes::ML_DSA),
            ValueFormat::MlDsa => None,
            ValueFormat::Class => named(attributes::CLASSES),
            ValueFormat::KeyType => named(attributes::KEY_TYPES),
            ValueFormat::Curve => {
                let other = || self.value(CKA_EC_PARAMS).and_then(Scheme::from_params);
                let name = self.curve().map(Curve::name).or_else(|| other().map(Scheme::name));
                name.map(|name| json!(name))
            }
            ValueFormat::Computed if row.name == "modulus-size-bits" => {
                self.value(CKA_MODULUS).map(|modulus| json!(bits(modulus)))
            }
            ValueFormat::Computed => self.length_bytes().map(|length| json!(length)),
        }
    }

    /// `key-length-bytes` as CloudHSM counts: a secret's own length, a private key's length in
    /// PKCS#8, a public point's length, twice an RSA modulus, and for ML-DSA FIPS 204's own lengths.
    fn length_bytes(&self) -> Option<u64> {
        let public = self.class()? == CKO_PUBLIC_KEY;
        let length = match (self.class()?, self.key_type()?) {
            (CKO_SECRET_KEY, _) => return self.number(CKA_VALUE_LEN),
            (CKO_PUBLIC_KEY, CKK_RSA) => 2 * self.value(CKA_MODULUS)?.len(),
            _ => match (self.scheme(), self.curve()) {
                (Some(scheme), _) if public => scheme.public_bytes(),
                (Some(scheme), _) => private_bytes(scheme)?,
                (None, Some(curve)) => {
                    let point = vec![0x04; 1 + 2 * curve.field_bytes()];
                    if public {
                        point.len()
                    } else {
                        PublicKeyParts::Ec { curve, point }.private_key_bytes()?
                    }
                }
                (None, None) => self.public_part()?.private_key_bytes()?,
            },
        };
        Some(length as u64)
    }
}

/// The length of a private key: FIPS 204, table 2; of Ed25519, in PKCS#8 (RFC 8410, section 7).
fn private_bytes(scheme: Scheme) -> Option<usize> {
    match scheme {
        Scheme::Ed25519 => Some(48),
        Scheme::MlDsa44 => Some(2560),
        Scheme::MlDsa65 => Some(4032),
        Scheme::MlDsa87 => Some(4896),
        _ => None,
    }
}

/// The length of a big-endian number in bits.
fn bits(number: &[u8]) -> u64 {
    let significant = &number[number.iter().take_while(|b| **b == 0).count()..];
    significant
        .first()
        .map_or(0, |first| 8 * significant.len() as u64 - u64::from(first.leading_zeros()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_are_counted_from_the_first_one() {
        assert_eq!(bits(&[]), 0);
        assert_eq!(bits(&[0, 0, 1]), 1);
        assert_eq!(bits(&[0xff; 256]), 2048);
    }
}
