//! SLH-DSA (FIPS 205), which aws-lc lacks: by the crate fips205, with aws-lc's random numbers.
//!
//! In: the bytes of keys as FIPS 205 has them, a message or its hash, a context of at most 255 bytes. Out: signatures.
//! A private key holds its public half, whose root takes as long to make as a new key. So the root is checked at
//! import, not at each use.

use der::{Encode as _, Header, Length, Tag};
use fips205::{CryptoRng, RngCore, RngError};

use super::BackendError;
use crate::scheme::SlhDsaSet;
use crate::{SecretBytes, random};

/// A key: private or public.
pub(crate) struct SlhDsaKey {
    set: SlhDsaSet,
    private: Option<SecretBytes>,
    public: Vec<u8>,
}

/// The input: the pure form, or a hash with its object identifier (FIPS 205, 10.2).
#[derive(Clone, Copy)]
pub(crate) enum SlhDsaInput<'a> {
    Message(&'a [u8]),
    Hash { identifier: &'a [u8], hash: &'a [u8] },
}

/// Calls `$act` of the type that stands for a parameter set.
macro_rules! with_set {
    ($set:expr, $act:ident($($argument:expr),*)) => {
        match $set {
            SlhDsaSet::Sha2_128s => sets::Sha2_128s::$act($($argument),*),
            SlhDsaSet::Shake128s => sets::Shake128s::$act($($argument),*),
            SlhDsaSet::Sha2_128f => sets::Sha2_128f::$act($($argument),*),
            SlhDsaSet::Shake128f => sets::Shake128f::$act($($argument),*),
            SlhDsaSet::Sha2_192s => sets::Sha2_192s::$act($($argument),*),
            SlhDsaSet::Shake192s => sets::Shake192s::$act($($argument),*),
            SlhDsaSet::Sha2_192f => sets::Sha2_192f::$act($($argument),*),
            SlhDsaSet::Shake192f => sets::Shake192f::$act($($argument),*),
            SlhDsaSet::Sha2_256s => sets::Sha2_256s::$act($($argument),*),
            SlhDsaSet::Shake256s => sets::Shake256s::$act($($argument),*),
            SlhDsaSet::Sha2_256f => sets::Sha2_256f::$act($($argument),*),
            SlhDsaSet::Shake256f => sets::Shake256f::$act($($argument),*),
        }
    };
}

mod sets {
    //! One type for each parameter set. Signatures are arrays of up to 50 KB on the stack: no function here is inlined,
    //! which keeps those of twelve sets out of one frame.

    use fips205::traits::{KeyGen, SerDes, Signer, Verifier};

    use super::{BackendError, Random, SecretBytes, SlhDsaInput};

    macro_rules! set {
        ($($name:ident: $module:ident;)+) => {$(
            pub(super) struct $name;

            impl $name {
                /// The public key of the three seeds that a private key begins with (FIPS 205,
                /// algorithm 18).
                #[inline(never)]
                pub(super) fn public_of(private: &[u8]) -> Result<Vec<u8>, BackendError> {
                    const N: usize = fips205::$module::N;
                    let (seed, rest) = private.split_first_chunk::<N>().ok_or(BackendError)?;
                    let (prf, rest) = rest.split_first_chunk().ok_or(BackendError)?;
                    let public_seed = rest.first_chunk().ok_or(BackendError)?;
                    let (public, _) =
                        fips205::$module::KG::keygen_from_seed(seed, prf, public_seed);
                    Ok(public.into_bytes().to_vec())
                }

                #[inline(never)]
                pub(super) fn sign(
                    private: &SecretBytes,
                    input: SlhDsaInput<'_>,
                    context: &[u8],
                    hedged: bool,
                ) -> Result<Vec<u8>, BackendError> {
                    let mut bytes = *private.as_bytes().first_chunk().ok_or(BackendError)?;
                    let key = fips205::$module::PrivateKey::try_from_bytes(bytes);
                    crate::backend::cleanse(&mut bytes);
                    let key = key.map_err(|_| BackendError)?;
                    let random = &mut Random;
                    match input {
                        SlhDsaInput::Message(message) => {
                            key.try_sign_with_rng(random, message, context, hedged)
                        }
                        SlhDsaInput::Hash { identifier, hash } => {
                            key.try_hash_sign_with_rng(random, hash, context, identifier, hedged)
                        }
                    }
                    .map(|signature| signature.to_vec())
                    .map_err(|_| BackendError)
                }

                #[inline(never)]
                pub(super) fn verify(
                    public: &[u8],
                    input: SlhDsaInput<'_>,
                    context: &[u8],
                    signature: &[u8],
                ) -> Result<(), BackendError> {
                    let public = public.try_into().map_err(|_| BackendError)?;
                    let key = fips205::$module::PublicKey::try_from_bytes(public);
                    let key = key.map_err(|_| BackendError)?;
                    let signature = signature.try_into().map_err(|_| BackendError)?;
                    let good = match input {
                        SlhDsaInput::Message(message) => key.verify(message, signature, context),
                        SlhDsaInput::Hash { identifier, hash } => {
                            key.hash_verify(hash, signature, context, identifier)
                        }
                    };
                    if good { Ok(()) } else { Err(BackendError) }
                }
            }
        )+};
    }

    set! {
        Sha2_128s: slh_dsa_sha2_128s;
        Shake128s: slh_dsa_shake_128s;
        Sha2_128f: slh_dsa_sha2_128f;
        Shake128f: slh_dsa_shake_128f;
        Sha2_192s: slh_dsa_sha2_192s;
        Shake192s: slh_dsa_shake_192s;
        Sha2_192f: slh_dsa_sha2_192f;
        Shake192f: slh_dsa_shake_192f;
        Sha2_256s: slh_dsa_sha2_256s;
        Shake256s: slh_dsa_shake_256s;
        Sha2_256f: slh_dsa_sha2_256f;
        Shake256f: slh_dsa_shake_256f;
    }
}

impl SlhDsaKey {
    /// A new private key.
    pub(crate) fn generate(set: SlhDsaSet) -> Result<Self, BackendError> {
        let mut private = SecretBytes::zeroed(set.private_bytes());
        let seeds = private.len() - set.security_bytes();
        random(&mut private.as_mut_bytes()[..seeds]).map_err(|_| BackendError)?;
        let public = with_set!(set, public_of(private.as_bytes()))?;
        let root = &public[set.security_bytes()..];
        private.as_mut_bytes()[seeds..].copy_from_slice(root);
        Ok(Self { set, private: Some(private), public })
    }

    /// A private key as FIPS 205 has it, whose root is right.
    pub(crate) fn from_private(set: SlhDsaSet, private: &[u8]) -> Result<Self, BackendError> {
        let key = Self::kept(set, private)?;
        let public: Vec<u8> = with_set!(set, public_of(private))?;
        if public == key.public { Ok(key) } else { Err(BackendError) }
    }

    /// A private key that was checked before it was kept.
    pub(crate) fn kept(set: SlhDsaSet, private: &[u8]) -> Result<Self, BackendError> {
        if private.len() != set.private_bytes() {
            return Err(BackendError);
        }
        let public = private[private.len() / 2..].to_vec();
        Ok(Self { set, private: Some(SecretBytes::copied(private)), public })
    }

    /// A public key. Any bytes of the right length are one.
    pub(crate) fn from_public(set: SlhDsaSet, public: &[u8]) -> Result<Self, BackendError> {
        if public.len() != set.public_bytes() {
            return Err(BackendError);
        }
        Ok(Self { set, private: None, public: public.to_vec() })
    }

    pub(crate) fn public(&self) -> &[u8] {
        &self.public
    }

    pub(crate) fn private(&self) -> Result<SecretBytes, BackendError> {
        let private = self.private.as_ref().ok_or(BackendError)?;
        Ok(SecretBytes::copied(private.as_bytes()))
    }

    /// Signs, hedged (FIPS 205, algorithms 22 and 23).
    pub(crate) fn sign(
        &self,
        input: SlhDsaInput<'_>,
        context: &[u8],
    ) -> Result<Vec<u8>, BackendError> {
        let private = self.private.as_ref().ok_or(BackendError)?;
        with_set!(self.set, sign(private, input, context, true))
    }

    /// Signs without random numbers, for a known answer.
    pub(crate) fn sign_again(
        &self,
        input: SlhDsaInput<'_>,
        context: &[u8],
    ) -> Result<Vec<u8>, BackendError> {
        let private = self.private.as_ref().ok_or(BackendError)?;
        with_set!(self.set, sign(private, input, context, false))
    }

    /// Whether a signature verifies (FIPS 205, algorithms 24 and 25).
    pub(crate) fn verify(
        &self,
        input: SlhDsaInput<'_>,
        context: &[u8],
        signature: &[u8],
    ) -> Result<(), BackendError> {
        with_set!(self.set, verify(&self.public, input, context, signature))
    }

    /// PKCS#8 (RFC 9909, 6): version 0, the algorithm, and the key in an octet string.
    pub(crate) fn to_pkcs8(&self) -> Result<SecretBytes, BackendError> {
        let private = self.private.as_ref().ok_or(BackendError)?;
        let front = pkcs8_front(self.set);
        let mut der = SecretBytes::zeroed(front.len() + private.len());
        let (first, rest) = der.as_mut_bytes().split_at_mut(front.len());
        first.copy_from_slice(&front);
        rest.copy_from_slice(private.as_bytes());
        Ok(der)
    }

    /// SubjectPublicKeyInfo (RFC 9909, 4).
    pub(crate) fn to_spki(&self) -> Vec<u8> {
        [&spki_front(self.set)[..], &self.public].concat()
    }

    /// A private key from the output of [`SlhDsaKey::to_pkcs8`].
    pub(crate) fn from_pkcs8(der: &[u8]) -> Result<(SlhDsaSet, Self), BackendError> {
        SlhDsaSet::ALL
            .into_iter()
            .find_map(|set| Some((set, der.strip_prefix(&pkcs8_front(set)[..])?)))
            .ok_or(BackendError)
            .and_then(|(set, private)| Ok((set, Self::from_private(set, private)?)))
    }

    /// A public key from the output of [`SlhDsaKey::to_spki`].
    pub(crate) fn from_spki(der: &[u8]) -> Result<(SlhDsaSet, Self), BackendError> {
        SlhDsaSet::ALL
            .into_iter()
            .find_map(|set| Some((set, der.strip_prefix(&spki_front(set)[..])?)))
            .ok_or(BackendError)
            .and_then(|(set, public)| Ok((set, Self::from_public(set, public)?)))
    }
}

/// AlgorithmIdentifier: the object identifier 2.16.840.1.101.3.4.3.20 to .31, without parameters.
fn algorithm(set: SlhDsaSet) -> Vec<u8> {
    let arcs = [0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x03, set.arc()];
    tlv(Tag::Sequence, &[&tlv(Tag::ObjectIdentifier, &[&arcs], 0)], 0)
}

fn pkcs8_front(set: SlhDsaSet) -> Vec<u8> {
    let key = tlv(Tag::OctetString, &[], set.private_bytes());
    tlv(Tag::Sequence, &[&[0x02, 0x01, 0x00], &algorithm(set), &key], set.private_bytes())
}

fn spki_front(set: SlhDsaSet) -> Vec<u8> {
    let key = tlv(Tag::BitString, &[&[0]], set.public_bytes());
    tlv(Tag::Sequence, &[&algorithm(set), &key], set.public_bytes())
}

/// The start of a value: its header and `parts`, which `follow` more bytes will complete.
fn tlv(tag: Tag, parts: &[&[u8]], follow: usize) -> Vec<u8> {
    let parts = parts.concat();
    let header = Header::new(tag, Length::new((parts.len() + follow) as u32));
    [header.to_der().expect("a header of a few bytes"), parts].concat()
}

/// aws-lc's generator, as fips205 wants it.
struct Random;

impl RngCore for Random {
    fn next_u32(&mut self) -> u32 {
        let mut bytes = [0; 4];
        self.fill_bytes(&mut bytes);
        u32::from_le_bytes(bytes)
    }

    fn next_u64(&mut self) -> u64 {
        let mut bytes = [0; 8];
        self.fill_bytes(&mut bytes);
        u64::from_le_bytes(bytes)
    }

    fn fill_bytes(&mut self, out: &mut [u8]) {
        // aws-lc ends the process rather than give none.
        random(out).expect("random numbers");
    }

    fn try_fill_bytes(&mut self, out: &mut [u8]) -> Result<(), RngError> {
        self.fill_bytes(out);
        Ok(())
    }
}

impl CryptoRng for Random {}

#[cfg(test)]
mod tests;
