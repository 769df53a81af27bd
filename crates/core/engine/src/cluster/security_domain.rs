//! The security domain: a key that no HSM keeps, shared out among people.
//!
//! In: the holders' public keys, from an admin. Out: the domain as the vault keeps it, each share sealed to its holder.
//! Specified in `docs/spec/backup.md`.

use cryptoki_sys::CKM_RSA_PKCS_OAEP;
use strongroom_crypto::sealing::SealingKeyPair;
use strongroom_crypto::{Hash, Key, KeyKind, Mechanism, Params, SecretBytes, mechanism, shares};
use strongroom_vault::limits::{DOMAIN_HOLDERS_MAX, HOLDER_KEY_BYTES_MAX};
use strongroom_vault::{Action, Command, SecurityDomain, ShareHolder};
use strongroom_wire::message::{DomainHolder, Outcome, SecurityDomainReply, SetSecurityDomain};

use crate::connection::Connection;
use crate::error::{Error, bail};

const MAGIC: &[u8; 8] = b"SRSHARE\x01";
const KEY_BITS: std::ops::RangeInclusive<u32> = 2048..=4096;

/// One holder's share, as its holder decrypts it:
///
/// ```text
/// "SRSHARE" | 1 u8 | domain's id[16] | threshold u8 | number u8 | share[32]
/// ```
pub struct DomainShare {
    /// The domain's id.
    pub domain: [u8; 16],
    /// The number of shares needed.
    pub threshold: u8,
    /// Its number, then its bytes.
    pub share: SecretBytes,
}

impl DomainShare {
    /// Seals the share to a key: RSA-OAEP with SHA-256, as `openssl pkeyutl` has it.
    ///
    /// # Errors
    /// If the key is too short or the backend fails.
    pub fn seal_to(&self, key: &Key) -> Result<Vec<u8>, strongroom_crypto::Error> {
        let head = [&MAGIC[..], &self.domain, &[self.threshold]].concat();
        let plain = SecretBytes::new([&head, self.share.as_bytes()].concat());
        strongroom_crypto::encrypt(key, oaep()?, &PARAMETER, plain.as_bytes())
    }

    /// Opens data sealed to this key.
    ///
    /// # Errors
    /// If it is not a share, or sealed to another key.
    pub fn open(key: &Key, sealed: &[u8]) -> Result<Self, strongroom_crypto::Error> {
        let malformed = strongroom_crypto::Error::EncryptedDataInvalid;
        let plain = strongroom_crypto::decrypt(key, oaep()?, &PARAMETER, sealed)?;
        let parts = plain.as_bytes().strip_prefix(MAGIC).and_then(|rest| {
            let (domain, rest) = rest.split_first_chunk::<16>()?;
            let (threshold, share) = rest.split_first()?;
            (share.len() == 33).then_some((*domain, *threshold, share))
        });
        let Some((domain, threshold, share)) = parts else { return Err(malformed) };
        Ok(Self { domain, threshold, share: SecretBytes::copied(share) })
    }
}

const PARAMETER: Params<'static> =
    Params::Oaep { hash: Hash::Sha256, mgf: Hash::Sha256, label: &[] };

fn oaep() -> Result<&'static Mechanism, strongroom_crypto::Error> {
    mechanism::find(CKM_RSA_PKCS_OAEP).ok_or(strongroom_crypto::Error::MechanismInvalid)
}

impl Connection {
    pub(crate) fn set_security_domain(&mut self, request: &SetSecurityDomain) -> Result<(), Error> {
        self.may(&Action::Govern)?;
        let domain = match request.holders.as_slice() {
            [] => None,
            holders => Some(new_domain(holders, request.threshold)?),
        };
        self.govern(Command::SetSecurityDomain { domain })
    }

    pub(crate) fn security_domain(&mut self) -> Result<Outcome, Error> {
        self.may(&Action::Govern)?;
        let reply = self.read_state(|state| {
            let Some(domain) = state.security_domain() else {
                return SecurityDomainReply::default();
            };
            let holder = |holder: &ShareHolder| DomainHolder {
                public_key: holder.public_key.clone(),
                share: holder.share.clone(),
            };
            SecurityDomainReply {
                id: domain.id().to_vec(),
                threshold: domain.threshold,
                holders: domain.holders.iter().map(holder).collect(),
            }
        });
        Ok(Outcome::SecurityDomain(reply))
    }
}

/// A new key, split among these holders, and gone when this returns.
fn new_domain(holders: &[Vec<u8>], threshold: u32) -> Result<SecurityDomain, Error> {
    let count = holders.len();
    if !(2..=DOMAIN_HOLDERS_MAX).contains(&count) || !(2..=count).contains(&(threshold as usize)) {
        bail!("a security domain needs 2 to 20 key holders and a threshold of at least 2");
    }
    let keys = holders.iter().map(|holder| holder_key(holder)).collect::<Result<Vec<_>, _>>()?;
    let pair = SealingKeyPair::generate()?;
    let mut domain = SecurityDomain {
        public_key: pair.public_key().to_vec(),
        threshold,
        holders: Vec::with_capacity(count),
    };
    let shares = shares::split(&pair.to_secret_bytes(), threshold as usize, count)?;
    for ((share, key), public_key) in shares.into_iter().zip(keys).zip(holders) {
        // At most 20.
        let share = DomainShare { domain: domain.id(), threshold: threshold as u8, share };
        let holder = ShareHolder { public_key: public_key.clone(), share: share.seal_to(&key)? };
        domain.holders.push(holder);
    }
    Ok(domain)
}

fn holder_key(spki: &[u8]) -> Result<Key, Error> {
    let key = Key::from_spki(spki).ok().filter(|key| {
        key.kind() == KeyKind::RsaPublic
            && KEY_BITS.contains(&key.size_bits())
            && spki.len() <= HOLDER_KEY_BYTES_MAX
    });
    key.ok_or_else(|| {
        Error::arguments("a key holder's key must be an RSA public key of 2048 to 4096 bits")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holders(count: usize) -> (Vec<Key>, Vec<Vec<u8>>) {
        let keys: Vec<_> = (0..count)
            .map(|_| strongroom_crypto::generate_rsa(2048, &[1, 0, 1]).unwrap())
            .collect();
        let public = keys.iter().map(|key| key.public_key().unwrap().to_spki().unwrap()).collect();
        (keys, public)
    }

    #[test]
    fn so_many_holders_open_what_is_sealed_to_the_domain() {
        let (keys, public) = holders(3);
        let domain = new_domain(&public, 2).unwrap();
        let sealed =
            strongroom_crypto::sealing::seal_to(&domain.public_key, b"test", b"", b"it").unwrap();
        for pair in [[0, 1], [2, 0], [1, 2]] {
            let shares: Vec<_> = pair
                .map(|at| DomainShare::open(&keys[at], &domain.holders[at].share).unwrap())
                .into_iter()
                .inspect(|share| {
                    assert_eq!((share.domain, share.threshold), (domain.id(), 2));
                })
                .map(|share| share.share)
                .collect();
            let seed = shares::combine(&shares).unwrap();
            let key = SealingKeyPair::from_secret_bytes(seed.as_bytes()).unwrap();
            assert_eq!(key.open(b"test", b"", &sealed).unwrap().as_bytes(), b"it");
        }
        assert!(DomainShare::open(&keys[0], &domain.holders[1].share).is_err());
    }

    #[test]
    fn keys_that_are_too_short_or_of_another_kind_hold_nothing() {
        let (_, mut public) = holders(2);
        for threshold in [0, 1, 3] {
            assert!(new_domain(&public, threshold).is_err());
        }
        let curve = strongroom_crypto::generate_ec(strongroom_crypto::Curve::P256).unwrap();
        public[1] = curve.public_key().unwrap().to_spki().unwrap();
        assert!(new_domain(&public, 2).is_err());
        public[1] = vec![0x30];
        assert!(new_domain(&public, 2).is_err());
    }
}
