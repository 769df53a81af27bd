//! secp256k1 by k256, which is six times faster there than aws-lc's generic code, and has BIP-340.
//!
//! Keys are made, checked and written by aws-lc. It also verifies ECDSA, because k256 refuses the half of all valid
//! signatures whose s is high.

use std::convert::Infallible;
use std::sync::OnceLock;

use k256::ecdsa::signature::hazmat::{PrehashVerifier, RandomizedPrehashSigner};
use k256::ecdsa::{Signature, SigningKey};
use k256::elliptic_curve::PrimeField as _;
use k256::elliptic_curve::rand_core::{TryCryptoRng, TryRng};
use k256::elliptic_curve::sec1::ToSec1Point as _;
use k256::elliptic_curve::zeroize::Zeroizing;
use k256::{NonZeroScalar, ProjectivePoint, PublicKey, Scalar, SecretKey, schnorr};

use super::BackendError;
use crate::SecretBytes;

/// A point in SEC 1's compressed form.
pub(crate) type CompressedPoint = [u8; 33];

/// A private scalar, prepared for signing. k256 wipes it on drop.
pub(crate) struct Signer {
    ecdsa: SigningKey,
    /// Made at its first use, because it costs a multiplication.
    schnorr: OnceLock<Box<SchnorrSigner>>,
}

impl Signer {
    /// Makes a signer from the scalar (32 bytes, 1 to order - 1).
    pub(crate) fn new(scalar: &[u8]) -> Result<Self, BackendError> {
        let ecdsa = SigningKey::from_slice(scalar).map_err(|_| BackendError)?;
        Ok(Self { ecdsa, schnorr: OnceLock::new() })
    }

    /// The same key for BIP-340.
    pub(crate) fn schnorr(&self) -> &SchnorrSigner {
        self.schnorr
            .get_or_init(|| Box::new(SchnorrSigner((*self.ecdsa.as_nonzero_scalar()).into())))
    }

    /// ECDSA over a hash of any length: r || s, with the lower s.
    ///
    /// The nonce is RFC 6979's, with fresh random bytes mixed in, so that neither a weak generator
    /// nor a fault that repeats a computation gives the key away.
    pub(crate) fn sign(&self, hashed: &[u8]) -> Result<Vec<u8>, BackendError> {
        // k256 wants at least 16 bytes. A shorter hash is the same number with zeros in front.
        let mut padded = [0; 32];
        let hashed = match hashed.len() {
            0..32 => {
                padded[32 - hashed.len()..].copy_from_slice(hashed);
                &padded
            }
            _ => &hashed[..32],
        };
        let signature: Signature = self
            .ecdsa
            .sign_prehash_with_rng(&mut BackendRandom, hashed)
            .map_err(|_| BackendError)?;
        Ok(signature.to_bytes().to_vec())
    }
}

/// A BIP-340 private key: the scalar whose point has an even Y.
pub(crate) struct SchnorrSigner(schnorr::SigningKey);

impl SchnorrSigner {
    /// The public key.
    pub(crate) fn x(&self) -> [u8; 32] {
        self.0.verifying_key().to_bytes().into()
    }

    /// The key whose scalar is larger by `tweak`.
    pub(crate) fn tweaked(&self, tweak: &[u8]) -> Result<Self, BackendError> {
        Ok(Self((*sum(self.0.as_nonzero_scalar(), tweak)?).into()))
    }

    /// Signs a message of any length, with fresh auxiliary bytes.
    pub(crate) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, BackendError> {
        let signature: schnorr::Signature =
            self.0.sign_prehash_with_rng(&mut BackendRandom, message).map_err(|_| BackendError)?;
        // BIP-340 demands this against faults. Only k256's debug builds do it.
        self.0.verifying_key().verify_prehash(message, &signature).map_err(|_| BackendError)?;
        Ok(signature.to_bytes().to_vec())
    }
}

/// Verifies a BIP-340 signature of 64 bytes under the public key `x`.
pub(crate) fn verify_schnorr(
    x: &[u8],
    message: &[u8],
    signature: &[u8],
) -> Result<(), BackendError> {
    let key = schnorr::VerifyingKey::from_slice(x).map_err(|_| BackendError)?;
    let signature = schnorr::Signature::try_from(signature).map_err(|_| BackendError)?;
    key.verify_prehash(message, &signature).map_err(|_| BackendError)
}

/// The public point of a private scalar.
#[inline(never)] // The check under Valgrind exempts it, but not its callers.
pub(crate) fn public_point(scalar: &[u8]) -> Result<CompressedPoint, BackendError> {
    compressed(&SecretKey::from_slice(scalar).map_err(|_| BackendError)?.public_key())
}

/// A private scalar plus `tweak`. It fails if the tweak is not below the order, or the sum is zero.
#[inline(never)] // As `public_point`.
pub(crate) fn add_to_scalar(scalar: &[u8], tweak: &[u8]) -> Result<SecretBytes, BackendError> {
    let scalar = Zeroizing::new(NonZeroScalar::try_from(scalar).map_err(|_| BackendError)?);
    Ok(SecretBytes::copied(&Zeroizing::new(sum(&scalar, tweak)?.to_bytes())))
}

/// A point plus `tweak` times the generator. It fails as [`add_to_scalar`] would.
pub(crate) fn add_to_point(point: &[u8], tweak: &[u8]) -> Result<CompressedPoint, BackendError> {
    let point = PublicKey::from_sec1_bytes(point).map_err(|_| BackendError)?.to_projective();
    let sum = point + ProjectivePoint::mul_by_generator(&*scalar_of(tweak)?);
    compressed(&PublicKey::from_affine(sum.to_affine()).map_err(|_| BackendError)?)
}

fn sum(scalar: &NonZeroScalar, tweak: &[u8]) -> Result<Zeroizing<NonZeroScalar>, BackendError> {
    let sum = NonZeroScalar::new(**scalar + *scalar_of(tweak)?);
    sum.into_option().map(Zeroizing::new).ok_or(BackendError)
}

fn scalar_of(bytes: &[u8]) -> Result<Zeroizing<Scalar>, BackendError> {
    let scalar = Scalar::from_repr(bytes.try_into().map_err(|_| BackendError)?);
    scalar.into_option().map(Zeroizing::new).ok_or(BackendError)
}

fn compressed(key: &PublicKey) -> Result<CompressedPoint, BackendError> {
    key.to_sec1_point(true).as_bytes().try_into().map_err(|_| BackendError)
}

/// aws-lc's generator in the shape that Rust's crypto crates ask for.
pub(crate) struct BackendRandom;

impl TryRng for BackendRandom {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        let mut bytes = [0; 4];
        self.try_fill_bytes(&mut bytes)?;
        Ok(u32::from_ne_bytes(bytes))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        let mut bytes = [0; 8];
        self.try_fill_bytes(&mut bytes)?;
        Ok(u64::from_ne_bytes(bytes))
    }

    fn try_fill_bytes(&mut self, out: &mut [u8]) -> Result<(), Infallible> {
        // aws-lc's generator aborts the process rather than fail.
        super::random(out).expect("RAND_bytes always succeeds");
        Ok(())
    }
}

impl TryCryptoRng for BackendRandom {}
