//! A key's public half: in the forms of CNG, and as an object of the HSM that verifies and encrypts.

use std::sync::Mutex;

use der::asn1::OctetStringRef;
use der::{Decode as _, Encode as _};
use strongroom_client::pkcs11::*;
use strongroom_client::{Call as _, UnexpectedReply};
use strongroom_wire::message::CreateObject;

use crate::algorithm::{ALGORITHMS, Algorithm};
use crate::hsm::{Hsm, as_template, boolean, lock, number};
use crate::status::{Result, Status};

/// The first byte of an uncompressed point (SEC 1, 2.3.3).
const UNCOMPRESSED: u8 = 4;

/// A key pair's public key.
pub(crate) struct PublicKey {
    parts: PublicKeyComponents,
    /// The HSM's session object, made when it is first needed.
    object: Mutex<Option<u64>>,
}

enum PublicKeyComponents {
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// CKA_EC_POINT: the point in an OCTET STRING.
    Ec {
        curve: &'static [u8],
        point: Vec<u8>,
    },
}

impl PublicKey {
    /// Reads it off the private key, with the algorithm.
    pub(crate) fn of(hsm: &Hsm, private: u64) -> Result<Option<(&'static Algorithm, Self)>> {
        let kinds = [
            CKA_KEY_TYPE,
            CKA_EC_PARAMS,
            CKA_EC_POINT,
            CKA_MODULUS,
            CKA_PUBLIC_EXPONENT,
            CKA_DERIVE,
            CKA_SIGN,
        ];
        let [key_type, curve, point, modulus, exponent, derives, signs] =
            hsm.attributes(private, kinds)?;
        let key_type = key_type
            .try_into()
            .map(u64::from_le_bytes)
            .map_err(|_| UnexpectedReply("GetAttributes"))?;
        let agrees = !curve.is_empty() && derives == [1] && signs != [1];
        let Some(algorithm) = Algorithm::of(key_type, &curve, agrees) else { return Ok(None) };
        let parts = if algorithm.is_rsa() {
            PublicKeyComponents::Rsa {
                modulus: without_zeros(modulus),
                exponent: without_zeros(exponent),
            }
        } else {
            PublicKeyComponents::Ec { curve: algorithm.curve, point }
        };
        Ok(Some((algorithm, Self { parts, object: Mutex::new(None) })))
    }

    /// Out of a BCRYPT_RSAPUBLIC_BLOB or BCRYPT_ECCPUBLIC_BLOB, as [`PublicKey::blob`] makes them.
    ///
    /// # Errors
    /// NTE_BAD_DATA if it is malformed, NTE_NOT_SUPPORTED for another algorithm.
    pub(crate) fn read(blob: &[u8]) -> Result<(&'static Algorithm, Self)> {
        let number = |at: usize| {
            let bytes = blob.get(4 * at..4 * at + 4).and_then(|four| four.try_into().ok());
            bytes.map(u32::from_le_bytes).ok_or(Status::BAD_DATA)
        };
        let magic = number(0)?;
        let algorithm = ALGORITHMS.iter().find(|algorithm| algorithm.magic == magic);
        let algorithm = algorithm.ok_or(Status::NOT_SUPPORTED)?;
        let parts = if algorithm.is_rsa() {
            let (exponent, modulus) = (number(2)? as usize, number(3)? as usize);
            let numbers = blob.get(24..).filter(|rest| rest.len() == exponent + modulus);
            let (exponent, modulus) = numbers.ok_or(Status::BAD_DATA)?.split_at(exponent);
            PublicKeyComponents::Rsa {
                modulus: without_zeros(modulus.to_vec()),
                exponent: without_zeros(exponent.to_vec()),
            }
        } else {
            let size = algorithm.lengths.max.div_ceil(8) as usize;
            let coordinates = blob.get(8..).filter(|rest| rest.len() == 2 * size);
            let coordinates = coordinates.ok_or(Status::BAD_DATA)?;
            let point = [&[UNCOMPRESSED], coordinates].concat();
            let point = OctetStringRef::new(&point).and_then(|point| point.to_der());
            PublicKeyComponents::Ec {
                curve: algorithm.curve,
                point: point.map_err(|_| Status::BAD_DATA)?,
            }
        };
        Ok((algorithm, Self { parts, object: Mutex::new(None) }))
    }

    /// CKA_EC_POINT; empty for RSA.
    pub(crate) fn point(&self) -> &[u8] {
        match &self.parts {
            PublicKeyComponents::Rsa { .. } => &[],
            PublicKeyComponents::Ec { point, .. } => point,
        }
    }

    /// The length of an RSA key's modulus, or of a coordinate, in bytes.
    pub(crate) fn size(&self) -> usize {
        match &self.parts {
            PublicKeyComponents::Rsa { modulus, .. } => modulus.len(),
            PublicKeyComponents::Ec { point, .. } => coordinates(point).len() / 2,
        }
    }

    pub(crate) fn bits(&self, algorithm: &Algorithm) -> u32 {
        match &self.parts {
            PublicKeyComponents::Rsa { modulus, .. } => {
                let unused = modulus.first().map_or(0, |byte| byte.leading_zeros());
                modulus.len() as u32 * 8 - unused
            }
            PublicKeyComponents::Ec { .. } => algorithm.lengths.max,
        }
    }

    /// BCRYPT_RSAPUBLIC_BLOB or BCRYPT_ECCPUBLIC_BLOB (bcrypt.h): a head of little-endian numbers, then
    /// the parts, big-endian.
    pub(crate) fn blob(&self, algorithm: &Algorithm) -> Vec<u8> {
        let (numbers, parts) = match &self.parts {
            PublicKeyComponents::Rsa { modulus, exponent } => (
                vec![self.bits(algorithm), exponent.len() as u32, modulus.len() as u32, 0, 0],
                [exponent.as_slice(), modulus.as_slice()].concat(),
            ),
            PublicKeyComponents::Ec { point, .. } => {
                (vec![self.size() as u32], coordinates(point).to_vec())
            }
        };
        let head = std::iter::once(algorithm.magic).chain(numbers).flat_map(u32::to_le_bytes);
        head.chain(parts).collect()
    }

    /// A template that matches this key's public objects.
    pub(crate) fn template(&self) -> Vec<(u64, Vec<u8>)> {
        let (key_type, parts) = match &self.parts {
            PublicKeyComponents::Rsa { modulus, exponent } => {
                (CKK_RSA, [(CKA_MODULUS, &modulus[..]), (CKA_PUBLIC_EXPONENT, &exponent[..])])
            }
            PublicKeyComponents::Ec { curve, point } => {
                (CKK_EC, [(CKA_EC_PARAMS, *curve), (CKA_EC_POINT, &point[..])])
            }
        };
        let head = [(CKA_CLASS, number(CKO_PUBLIC_KEY)), (CKA_KEY_TYPE, number(key_type))];
        let parts = parts.map(|(kind, part)| (kind, part.to_vec()));
        head.into_iter().chain(parts).collect()
    }

    /// The handle of its object.
    pub(crate) fn object(&self, hsm: &Hsm) -> Result<u64> {
        if let Some(handle) = *lock(&self.object) {
            return Ok(handle);
        }
        let mut template = self.template();
        template.extend([(CKA_TOKEN, boolean(false)), (CKA_VERIFY, boolean(true))]);
        if matches!(self.parts, PublicKeyComponents::Rsa { .. }) {
            template.push((CKA_ENCRYPT, boolean(true)));
        }
        let made = hsm.create_object(CreateObject { template: Some(as_template(&template)) })?;
        let kept = *lock(&self.object).get_or_insert(made);
        if kept != made {
            // Another thread was first.
            hsm.destroy(made)?;
        }
        Ok(kept)
    }

    /// Destroys its object, if any. Ignores errors, since the object may have ended with the login.
    pub(crate) fn forget(&self, hsm: &Hsm) {
        if let Some(handle) = lock(&self.object).take() {
            let _ = hsm.destroy(handle);
        }
    }
}

fn without_zeros(number: Vec<u8>) -> Vec<u8> {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    number[zeros..].to_vec()
}

/// X and Y out of an OCTET STRING with an uncompressed point: 4, X, Y.
fn coordinates(point: &[u8]) -> &[u8] {
    let point = <&OctetStringRef>::from_der(point).ok();
    point.and_then(|point| point.as_bytes().get(1..)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_key_is_exported_as_bcrypt_h_has_it() {
        let key = |parts| PublicKey { parts, object: Mutex::new(None) };
        let modulus = [&[0x80][..], &[7; 255]].concat();
        let rsa =
            key(PublicKeyComponents::Rsa { modulus: modulus.clone(), exponent: vec![1, 0, 1] });
        let algorithm = Algorithm::named("RSA").unwrap();
        let blob = rsa.blob(algorithm);
        assert_eq!(&blob[..12], b"RSA1\x00\x08\x00\x00\x03\x00\x00\x00");
        assert_eq!(&blob[12..24], [0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(&blob[24..27], [1, 0, 1]);
        assert_eq!(&blob[27..], modulus);
        assert_eq!(PublicKey::read(&blob).unwrap().1.blob(algorithm), blob);
        assert!(PublicKey::read(&blob[..blob.len() - 1]).is_err());

        for (name, head, size) in
            [("ECDSA_P256", vec![4, 65, 4], 32), ("ECDSA_P521", vec![4, 0x81, 133, 4], 66)]
        {
            let algorithm = Algorithm::named(name).unwrap();
            let point = [head, vec![9; 2 * size]].concat();
            let ec = key(PublicKeyComponents::Ec { curve: algorithm.curve, point });
            let blob = ec.blob(algorithm);
            assert_eq!((ec.size(), blob.len()), (size, 8 + 2 * size));
            assert_eq!(blob[4..8], (size as u32).to_le_bytes());
            assert_eq!(PublicKey::read(&blob).unwrap().1.point(), ec.point());
        }
    }
}
