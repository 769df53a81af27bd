//! The same certificate with a later end, as `openssl x509 -signkey` makes it.
//!
//! Names, extensions and the serial number stay byte for byte, because the certificates below it refer to them.

use der::asn1::{Any, BitString};
use der::{Decode as _, Encode as _, Tag, Tagged as _};
use rcgen::{CertificateParams, KeyPair, SigningKey as _};
use strongroom_pki::{Certificate, calendar};

use crate::{Error, Result};

type ResignError = Box<dyn std::error::Error>;

/// `old`, signed again with `key`, and valid for at least this many days from now.
pub fn with_lifetime(old: &Certificate, key: &KeyPair, days: u32) -> Result<Certificate> {
    resign(old, key, days).map_err(|e| Error::Certificate {
        what: "cannot renew the certificate",
        problem: e.to_string(),
    })
}

fn resign(old: &Certificate, key: &KeyPair, days: u32) -> Result<Certificate, ResignError> {
    // rcgen encodes the key's signature algorithm and the date only as parts of a certificate.
    let (year, month, day) =
        calendar::date(calendar::now() / calendar::DAY_SECONDS + u64::from(days) + 1);
    let mut model = CertificateParams::default();
    model.not_after = rcgen::date_time_ymd(year.try_into()?, month.try_into()?, day.try_into()?);
    let mut model = signed_fields(model.self_signed(key)?.der())?;
    let (new_algorithm, new_validity) = algorithm_and_validity(&mut model)?;
    let [_, end] = parts(new_validity)?;

    let mut fields = signed_fields(old.der())?;
    let (algorithm, validity) = algorithm_and_validity(&mut fields)?;
    let [start, _] = parts(validity)?;
    *algorithm = new_algorithm.clone();
    *validity = Any::encode_from(&[start, end])?;

    let signature = BitString::from_bytes(&key.sign(&fields.to_der()?)?)?;
    let whole = [Any::encode_from(&fields)?, new_algorithm.clone(), Any::encode_from(&signature)?];
    Ok(Certificate::from_der(&whole.to_der()?)?)
}

/// The fields of TBSCertificate (RFC 5280, section 4.1).
fn signed_fields(certificate: &[u8]) -> der::Result<Vec<Any>> {
    let [signed, _, _] = parts(&Any::from_der(certificate)?)?;
    signed.decode_as()
}

/// The elements of a sequence that has exactly `N`.
fn parts<const N: usize>(sequence: &Any) -> der::Result<[Any; N]> {
    sequence.decode_as::<Vec<Any>>()?.try_into().map_err(|_| der::ErrorKind::Failed.into())
}

/// They are the first and the third sequence, with or without a version in front.
fn algorithm_and_validity(fields: &mut [Any]) -> Result<(&mut Any, &mut Any), ResignError> {
    let mut sequences = fields.iter_mut().filter(|field| field.tag() == Tag::Sequence);
    Ok(sequences.next().zip(sequences.nth(1)).ok_or("the certificate has no validity period")?)
}
