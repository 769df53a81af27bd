//! An HSM's self-description, signed with its device key, so that a provisioner can carry it to a member without being
//! able to change it.

use std::net::IpAddr;

use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use der::Decode as _;
use prost::Message;
use strongroom_vault::Member;
use strongroom_wire::admin::{DEVICE_CONTEXT, DeviceStatement, SignedDevice};
use strongroom_wire::limits::{CERTIFICATE_BYTES_MAX, PEER_TEXT_BYTES_MAX};
use x509_cert::spki::{ObjectIdentifier, SubjectPublicKeyInfoRef};

use crate::certificates::{CertificateError, P256Key, public_key_of};
use crate::data_dir::is_hsm_id;

/// id-ecPublicKey and secp256r1 (RFC 5480, section 2.1.1).
const EC_PUBLIC_KEY: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");
const P256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.3.1.7");
/// A statement has a certificate, a sealing key and some names.
const STATEMENT_BYTES_MAX: usize = CERTIFICATE_BYTES_MAX + 8 * 1024;

/// Why a statement is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the new HSM's device statement {0}")]
pub(crate) struct DeviceVerifyError(&'static str);

/// Signs this HSM's self-description.
///
/// # Errors
/// If the backend fails.
pub(crate) fn sign_statement(
    statement: &DeviceStatement,
    key: &P256Key,
) -> Result<SignedDevice, CertificateError> {
    let statement = statement.encode_to_vec();
    let signature =
        key.sign_as("signed device statement", &[DEVICE_CONTEXT, &statement].concat())?;
    Ok(SignedDevice { statement, signature })
}

/// The member that a statement speaks of, if the device's key has signed it.
///
/// # Errors
/// [`DeviceVerifyError`].
pub(crate) fn verified(signed: &SignedDevice) -> Result<Member, DeviceVerifyError> {
    if signed.statement.len() > STATEMENT_BYTES_MAX {
        return Err(DeviceVerifyError("is too long"));
    }
    let statement = DeviceStatement::decode(signed.statement.as_slice())
        .map_err(|_| DeviceVerifyError("is malformed"))?;
    let device_key = public_key_of(&statement.device_certificate)
        .map_err(|_| DeviceVerifyError("has no device certificate"))?;
    let point =
        p256_point(&device_key).ok_or(DeviceVerifyError("has a device key that is not P-256"))?;
    UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, point)
        .verify(&[DEVICE_CONTEXT, &signed.statement].concat(), &signed.signature)
        .map_err(|_| DeviceVerifyError("is not signed by its device key"))?;
    if !is_hsm_id(&statement.hsm_id) || statement.zone.len() > PEER_TEXT_BYTES_MAX {
        return Err(DeviceVerifyError("has a malformed HSM id or zone"));
    }
    let address: IpAddr =
        statement.address.parse().map_err(|_| DeviceVerifyError("has a malformed address"))?;
    let v6 = &statement.address_v6;
    let address_v6 = if v6.is_empty() { Ok(None) } else { v6.parse().map(Some) };
    Ok(Member {
        hsm_id: statement.hsm_id,
        witness: statement.witness,
        address: address.to_string(),
        address_v6: address_v6.map_err(|_| DeviceVerifyError("has a malformed IPv6 address"))?,
        port_offset: u16::try_from(statement.port_offset)
            .map_err(|_| DeviceVerifyError("has a port offset above 65535"))?,
        zone: statement.zone,
        device_key,
        sealing_key: statement.sealing_key,
        level: statement.level,
        name: statement.name,
        ..Member::default()
    })
}

/// The uncompressed point in a SubjectPublicKeyInfo; `None` for any key but P-256.
fn p256_point(spki: &[u8]) -> Option<&[u8]> {
    let spki = SubjectPublicKeyInfoRef::from_der(spki).ok()?;
    spki.algorithm.assert_oids(EC_PUBLIC_KEY, P256).ok()?;
    spki.subject_public_key.as_bytes().filter(|point| point.len() == 65)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificates::{CertificateRole, device_certificate, pem_certificate};

    fn statement(key: &P256Key) -> DeviceStatement {
        let pem = device_certificate(key, "hsm-abcdefghijk").unwrap();
        DeviceStatement {
            hsm_id: "hsm-abcdefghijk".to_owned(),
            address: "127.0.2.10".to_owned(),
            zone: "strongroom-1b".to_owned(),
            device_certificate: pem_certificate(CertificateRole::Device, &pem).unwrap(),
            sealing_key: vec![1; 32],
            ..DeviceStatement::default()
        }
    }

    #[test]
    fn a_statement_makes_the_member_that_its_key_signed() {
        let key = P256Key::generate("test").unwrap();
        let member = verified(&sign_statement(&statement(&key), &key).unwrap()).unwrap();
        assert_eq!(member.hsm_id, "hsm-abcdefghijk");
        assert_eq!(member.device_key, key.public_key());
        assert_eq!(member.address, "127.0.2.10");
    }

    #[test]
    fn a_statement_that_its_device_did_not_sign_is_refused() {
        let (key, other) = (P256Key::generate("test").unwrap(), P256Key::generate("test").unwrap());
        let by_other = sign_statement(&statement(&key), &other).unwrap();
        assert_eq!(verified(&by_other), Err(DeviceVerifyError("is not signed by its device key")));
        let mut changed = sign_statement(&statement(&key), &key).unwrap();
        // Another sealing key would be given the secrets.
        let sealing_key = vec![2; 32];
        changed.statement = DeviceStatement { sealing_key, ..statement(&key) }.encode_to_vec();
        assert_eq!(verified(&changed), Err(DeviceVerifyError("is not signed by its device key")));
    }

    #[test]
    fn a_statement_of_something_else_is_refused() {
        let key = P256Key::generate("test").unwrap();
        let right = statement(&key);
        let wrong = [
            DeviceStatement { hsm_id: "hsm-../x".to_owned(), ..right.clone() },
            DeviceStatement { address: "localhost".to_owned(), ..right.clone() },
            DeviceStatement { address_v6: "127.0.2.10".to_owned(), ..right.clone() },
            DeviceStatement { port_offset: 65_536, ..right.clone() },
            DeviceStatement { device_certificate: vec![1, 2, 3], ..right.clone() },
        ];
        for statement in wrong {
            assert!(verified(&sign_statement(&statement, &key).unwrap()).is_err());
        }
        assert!(verified(&SignedDevice::default()).is_err());
    }
}
