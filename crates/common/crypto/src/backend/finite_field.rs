//! DSA and Diffie-Hellman. Numbers come and go as big-endian bytes; aws-lc's objects live for one call.

use std::ptr::{null, null_mut};

use super::bn::{self, BigNum};
use super::{BackendError, OwnedPointer, failed, ok, sys};
use crate::{DomainParameters, SecretBytes};

/// DSA's parameters. aws-lc rounds `bits` up to a multiple of 64. q has 160 bits, or 256 from a prime of 2048 on.
pub(crate) fn generate_dsa_parameters(bits: u16) -> Result<DomainParameters, BackendError> {
    // SAFETY: the new object is ours; seed, counters and callback may be null. After success it has the three numbers.
    unsafe {
        let dsa = OwnedPointer::new(sys::DSA_new())?;
        ok(sys::DSA_generate_parameters_ex(
            dsa.as_ptr(),
            bits.into(),
            null(),
            0,
            null_mut(),
            null_mut(),
            null_mut(),
        ))?;
        Ok(DomainParameters {
            prime: bn::to_bytes(sys::DSA_get0_p(dsa.as_ptr()))?.into_plain(),
            subprime: Some(bn::to_bytes(sys::DSA_get0_q(dsa.as_ptr()))?.into_plain()),
            base: bn::to_bytes(sys::DSA_get0_g(dsa.as_ptr()))?.into_plain(),
        })
    }
}

/// A safe prime, with the generator 2.
pub(crate) fn generate_dh_parameters(bits: u16) -> Result<DomainParameters, BackendError> {
    // SAFETY: the new object is ours; the callback may be null. After success it has its prime.
    let prime = unsafe {
        let dh = OwnedPointer::new(sys::DH_new())?;
        ok(sys::DH_generate_parameters_ex(dh.as_ptr(), bits.into(), 2, null_mut()))?;
        bn::to_bytes(sys::DH_get0_p(dh.as_ptr()))?
    };
    Ok(DomainParameters { prime: prime.into_plain(), subprime: None, base: vec![2] })
}

/// A new private value. A Diffie-Hellman value has at most `bits` bits, unless that is 0.
pub(crate) fn generate_private(
    domain: &DomainParameters,
    bits: u16,
) -> Result<SecretBytes, BackendError> {
    // SAFETY: the objects are ours. After success they have a private value, which is copied before they are freed.
    unsafe {
        if domain.subprime.is_some() {
            let dsa = dsa(domain)?;
            ok(sys::DSA_generate_key(dsa.as_ptr()))?;
            bn::to_bytes(sys::DSA_get0_priv_key(dsa.as_ptr()))
        } else {
            let dh = dh(domain)?;
            ok(sys::DH_set_length(dh.as_ptr(), bits.into()))?;
            ok(sys::DH_generate_key(dh.as_ptr()))?;
            bn::to_bytes(sys::DH_get0_priv_key(dh.as_ptr()))
        }
    }
}

/// The public value of a private one. DSA's is the same function as Diffie-Hellman's.
pub(crate) fn public_value(
    domain: &DomainParameters,
    private: &[u8],
) -> Result<Vec<u8>, BackendError> {
    let dh = dh_key(domain, private)?;
    // SAFETY: the object is ours. It keeps its private value, and has the public one after success.
    unsafe {
        ok(sys::DH_generate_key(dh.as_ptr()))?;
        Ok(bn::to_bytes(sys::DH_get0_pub_key(dh.as_ptr()))?.into_plain())
    }
}

/// The shared secret, as long as the prime. aws-lc refuses a peer outside of 2 to p - 2.
pub(crate) fn agree(
    domain: &DomainParameters,
    private: &[u8],
    peer: &[u8],
) -> Result<SecretBytes, BackendError> {
    let (dh, peer) = (dh_key(domain, private)?, bn::number(peer)?);
    let mut secret = SecretBytes::zeroed(domain.prime.len());
    // SAFETY: both objects are valid; at most the prime's length is written.
    let length = unsafe {
        sys::DH_compute_key_padded(secret.as_mut_bytes().as_mut_ptr(), peer.as_ptr(), dh.as_ptr())
    };
    if usize::try_from(length) == Ok(secret.len()) { Ok(secret) } else { Err(failed()) }
}

/// DSA over a hash, of which the leftmost bytes count: r || s.
pub(crate) fn sign(
    domain: &DomainParameters,
    public: &[u8],
    private: &[u8],
    hashed: &[u8],
) -> Result<Vec<u8>, BackendError> {
    let dsa = dsa_key(domain, public, Some(private))?;
    let mut out = vec![0; domain.signature_bytes()];
    let (r, s) = out.split_at_mut(domain.signature_bytes() / 2);
    // SAFETY: the hash is read by its length; the signature is ours, and has both numbers.
    unsafe {
        let signature =
            OwnedPointer::new(sys::DSA_do_sign(hashed.as_ptr(), hashed.len(), dsa.as_ptr()))?;
        bn::to_padded((*signature.as_ptr()).r, r)?;
        bn::to_padded((*signature.as_ptr()).s, s)?;
    }
    Ok(out)
}

/// Whether r || s is a DSA signature over a hash.
pub(crate) fn verify(
    domain: &DomainParameters,
    public: &[u8],
    hashed: &[u8],
    signature: &[u8],
) -> Result<(), BackendError> {
    let dsa = dsa_key(domain, public, None)?;
    let (r, s) = signature.split_at(signature.len() / 2);
    let (r, s) = (bn::number(r)?, bn::number(s)?);
    let mut signature = sys::DSA_SIG { r: r.as_ptr(), s: s.as_ptr() };
    // SAFETY: hash, key and the signature's numbers are valid, and only read.
    ok(unsafe {
        sys::DSA_do_verify(hashed.as_ptr(), hashed.len(), &raw mut signature, dsa.as_ptr())
    })
}

fn dsa(domain: &DomainParameters) -> Result<OwnedPointer<sys::DSA>, BackendError> {
    let q = bn::number(domain.subprime.as_ref().ok_or(BackendError)?)?;
    let (p, g) = (bn::number(&domain.prime)?, bn::number(&domain.base)?);
    // SAFETY: the new object is ours, and takes over the numbers (`set0` fails only for null).
    unsafe {
        let dsa = OwnedPointer::new(sys::DSA_new())?;
        ok(sys::DSA_set0_pqg(dsa.as_ptr(), p.into_raw(), q.into_raw(), g.into_raw()))?;
        Ok(dsa)
    }
}

fn dsa_key(
    domain: &DomainParameters,
    public: &[u8],
    private: Option<&[u8]>,
) -> Result<OwnedPointer<sys::DSA>, BackendError> {
    let (dsa, public) = (dsa(domain)?, bn::number(public)?);
    let private = private.map(bn::number).transpose()?.map_or(null_mut(), BigNum::into_raw);
    // SAFETY: the object is ours, and takes over the numbers; the private one may be null.
    ok(unsafe { sys::DSA_set0_key(dsa.as_ptr(), public.into_raw(), private) })?;
    Ok(dsa)
}

fn dh(domain: &DomainParameters) -> Result<OwnedPointer<sys::DH>, BackendError> {
    let (p, g) = (bn::number(&domain.prime)?, bn::number(&domain.base)?);
    // SAFETY: the new object is ours, and takes over the numbers; q may be null.
    unsafe {
        let dh = OwnedPointer::new(sys::DH_new())?;
        ok(sys::DH_set0_pqg(dh.as_ptr(), p.into_raw(), null_mut(), g.into_raw()))?;
        Ok(dh)
    }
}

fn dh_key(
    domain: &DomainParameters,
    private: &[u8],
) -> Result<OwnedPointer<sys::DH>, BackendError> {
    let (dh, private) = (dh(domain)?, bn::number(private)?);
    // SAFETY: the object is ours, and takes over the number; the public one may be null.
    ok(unsafe { sys::DH_set0_key(dh.as_ptr(), null_mut(), private.into_raw()) })?;
    Ok(dh)
}
