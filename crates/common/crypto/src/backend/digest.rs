//! Hashing, HMAC and HKDF.

use std::ffi::{c_int, c_uint, c_void};
use std::ptr;

use super::{BackendError, OwnedPointer, ok, sys};
use crate::SecretBytes;
use crate::constant_time::declassified;
use crate::hash::{Hash, LONGEST};

/// aws-lc's description of a hash: a static, valid for ever.
pub(super) fn description(hash: Hash) -> *const sys::EVP_MD {
    // SAFETY: these take nothing and return pointers to statics.
    unsafe {
        match hash {
            Hash::Md5 => sys::EVP_md5(),
            Hash::Sha1 => sys::EVP_sha1(),
            Hash::Sha224 => sys::EVP_sha224(),
            Hash::Sha256 => sys::EVP_sha256(),
            Hash::Sha384 => sys::EVP_sha384(),
            Hash::Sha512 => sys::EVP_sha512(),
            Hash::Sha512_224 => sys::EVP_sha512_224(),
            Hash::Sha512_256 => sys::EVP_sha512_256(),
            Hash::Sha3_224 => sys::EVP_sha3_224(),
            Hash::Sha3_256 => sys::EVP_sha3_256(),
            Hash::Sha3_384 => sys::EVP_sha3_384(),
            Hash::Sha3_512 => sys::EVP_sha3_512(),
        }
    }
}

/// Hashing can only fail for want of memory, which Rust's own allocator aborts on, too.
fn must(code: c_int) {
    assert!(ok(code).is_ok(), "hashing failed: out of memory");
}

/// Hashes `data` into the front of `out`.
pub(crate) fn once(hash: Hash, data: &[u8], out: &mut [u8; LONGEST]) {
    // SAFETY: `data` is read by its length; no hash here writes more than LONGEST bytes; the
    // length's out-pointer and the engine may be null.
    must(unsafe {
        sys::EVP_Digest(
            data.as_ptr().cast(),
            data.len(),
            out.as_mut_ptr(),
            ptr::null_mut(),
            description(hash),
            ptr::null_mut(),
        )
    });
}

/// A hash in progress.
pub(crate) struct DigestContext {
    context: OwnedPointer<sys::EVP_MD_CTX>,
    hash: Hash,
}

// SAFETY: the context is owned memory without ties to a thread.
unsafe impl Send for DigestContext {}
// SAFETY: through a shared reference it can only be copied, which reads it.
unsafe impl Sync for DigestContext {}

impl DigestContext {
    fn empty(hash: Hash) -> Self {
        // SAFETY: a fresh context is ours.
        let context = unsafe { OwnedPointer::new(sys::EVP_MD_CTX_new()) };
        let context = context.expect("hashing failed: out of memory");
        Self { context, hash }
    }

    pub(crate) fn new(hash: Hash) -> Self {
        let new = Self::empty(hash);
        // SAFETY: the context is valid and ours, the description static, the engine null.
        must(unsafe {
            sys::EVP_DigestInit_ex(new.context.as_ptr(), description(hash), ptr::null_mut())
        });
        new
    }

    pub(crate) fn hash(&self) -> Hash {
        self.hash
    }

    pub(crate) fn update(&mut self, data: &[u8]) {
        // SAFETY: the context is initialised and exclusively ours; `data` is read by its length.
        must(unsafe {
            sys::EVP_DigestUpdate(self.context.as_ptr(), data.as_ptr().cast(), data.len())
        });
    }

    /// The state for [`DigestContext::restored`]; `None` for SHA-3, whose state aws-lc keeps to itself.
    pub(crate) fn state(&self) -> Option<SecretBytes> {
        // SAFETY: the context is initialised for `hash`, and only read.
        unsafe { save(self.hash, (*self.context.as_ptr()).md_data).ok() }
    }

    /// Resumes a hash from a saved state; `None` if the state does not fit this hash.
    pub(crate) fn restored(hash: Hash, state: &[u8]) -> Option<Self> {
        let new = Self::new(hash);
        // SAFETY: the context is initialised for `hash`, and exclusively ours.
        unsafe { restore(hash, (*new.context.as_ptr()).md_data, state).ok()? };
        Some(new)
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        let mut out = vec![0; self.hash.len()];
        // SAFETY: the context is initialised; exactly the hash's length is written.
        must(unsafe {
            sys::EVP_DigestFinal_ex(self.context.as_ptr(), out.as_mut_ptr(), ptr::null_mut())
        });
        out
    }
}

impl Clone for DigestContext {
    fn clone(&self) -> Self {
        let copy = Self::empty(self.hash);
        // SAFETY: both are valid, and the copy is exclusively ours.
        must(unsafe { sys::EVP_MD_CTX_copy_ex(copy.context.as_ptr(), self.context.as_ptr()) });
        copy
    }
}

/// RIPEMD-160, for BIP-32's identifiers.
pub(crate) fn ripemd160(data: &[u8]) -> [u8; 20] {
    let mut out = [0; 20];
    // SAFETY: the data is read by its length, and the output has the hash's 20 bytes.
    unsafe { sys::RIPEMD160(data.as_ptr(), data.len(), out.as_mut_ptr()) };
    out
}

/// HMAC of `data` into the front of `out`; returns its length.
pub(crate) fn hmac(
    hash: Hash,
    key: &[u8],
    data: &[u8],
    out: &mut [u8; LONGEST],
) -> Result<usize, BackendError> {
    let mut length: c_uint = 0;
    // SAFETY: key and data are read by their lengths; no hash here writes more than LONGEST bytes.
    let result = unsafe {
        sys::HMAC(
            description(hash),
            key.as_ptr().cast(),
            key.len(),
            data.as_ptr(),
            data.len(),
            out.as_mut_ptr(),
            &mut length,
        )
    };
    ok(c_int::from(!result.is_null()))?;
    Ok(length as usize)
}

/// Continues an HMAC from `state`, or starts one. Returns its state after `data`, which is whole blocks of 128 bytes,
/// or with `last` its tag.
///
/// The state is the inner hash between two blocks, as [`save`] has it, key block included. SHA-3, whose state aws-lc keeps to itself, has none.
pub(crate) fn hmac_part(
    hash: Hash,
    key: &[u8],
    state: Option<&[u8]>,
    data: &[u8],
    last: bool,
) -> Result<SecretBytes, BackendError> {
    if chaining_words(hash).is_none() || !(last || data.len().is_multiple_of(128)) {
        return Err(BackendError);
    }
    let mut tag = SecretBytes::zeroed(hash.len());
    let mut length: c_uint = 0;
    // SAFETY: the context is fresh, ours and initialised; key and data are read by their lengths; the tag
    // has the hash's length. The context's hash is of the family that its union is accessed as.
    unsafe {
        let context = OwnedPointer::new(sys::HMAC_CTX_new())?;
        let at = context.as_ptr();
        let (key_start, engine) = (key.as_ptr().cast(), ptr::null_mut());
        ok(sys::HMAC_Init_ex(at, key_start, key.len(), description(hash), engine))?;
        // An empty update marks the context as in progress.
        ok(sys::HMAC_Update(at, data.as_ptr(), 0))?;
        if let Some(state) = state {
            restore(hash, (&raw mut (*at).md_ctx).cast(), state)?;
        }
        ok(sys::HMAC_Update(at, data.as_ptr(), data.len()))?;
        if !last {
            return save(hash, (&raw const (*at).md_ctx).cast());
        }
        ok(sys::HMAC_Final(at, tag.as_mut_bytes().as_mut_ptr(), &mut length))?;
    }
    if length as usize == tag.len() { Ok(tag) } else { Err(BackendError) }
}

/// The chaining value's words and their bytes.
fn chaining_words(hash: Hash) -> Option<(usize, usize)> {
    match hash {
        Hash::Md5 => Some((4, 4)),
        Hash::Sha1 => Some((5, 4)),
        Hash::Sha224 | Hash::Sha256 => Some((8, 4)),
        Hash::Sha384 | Hash::Sha512 | Hash::Sha512_224 | Hash::Sha512_256 => Some((8, 8)),
        Hash::Sha3_224 | Hash::Sha3_256 | Hash::Sha3_384 | Hash::Sha3_512 => None,
    }
}

/// The block size in bytes for a word width from [`chaining_words`].
fn block_bytes(width: usize) -> usize {
    16 * width
}

/// Puts a state of [`save`] into a context.
///
/// # Safety
/// At `context` is aws-lc's state of `hash`, and nothing else uses it meanwhile.
unsafe fn restore(hash: Hash, context: *mut c_void, state: &[u8]) -> Result<(), BackendError> {
    let (words, width) = chaining_words(hash).ok_or(BackendError)?;
    let (count, rest) = state.split_first_chunk::<8>().ok_or(BackendError)?;
    // The data's length is public.
    let count = declassified(u64::from_le_bytes(*count) as usize) as u64;
    let bits = count.checked_mul(8).ok_or(BackendError)?;
    let (chaining, begun) = rest.split_at_checked(words * width).ok_or(BackendError)?;
    if begun.len() as u64 != count % block_bytes(width) as u64 {
        return Err(BackendError);
    }
    let narrow = || chaining.as_chunks().0.iter().copied().map(u32::from_le_bytes);
    let num = begun.len() as c_uint;
    // SAFETY: by this function's contract the hash's own state is there.
    unsafe {
        match (words, width) {
            (4, _) => {
                let context = &mut *context.cast::<sys::md5_state_st>();
                context.h.iter_mut().zip(narrow()).for_each(|(to, from)| *to = from);
                context.data[..begun.len()].copy_from_slice(begun);
                (context.Nl, context.Nh, context.num) = (bits as u32, (bits >> 32) as u32, num);
            }
            (5, _) => {
                let context = &mut *context.cast::<sys::sha_state_st>();
                context.h.iter_mut().zip(narrow()).for_each(|(to, from)| *to = from);
                context.data[..begun.len()].copy_from_slice(begun);
                (context.Nl, context.Nh, context.num) = (bits as u32, (bits >> 32) as u32, num);
            }
            (_, 4) => {
                let context = &mut *context.cast::<sys::sha256_state_st>();
                context.h.iter_mut().zip(narrow()).for_each(|(to, from)| *to = from);
                context.data[..begun.len()].copy_from_slice(begun);
                (context.Nl, context.Nh, context.num) = (bits as u32, (bits >> 32) as u32, num);
            }
            _ => {
                let context = &mut *context.cast::<sys::sha512_state_st>();
                for (to, from) in context.h.iter_mut().zip(chaining.as_chunks().0) {
                    *to = u64::from_le_bytes(*from);
                }
                context.p[..begun.len()].copy_from_slice(begun);
                (context.Nl, context.Nh, context.num) = (bits, 0, num);
            }
        }
    }
    Ok(())
}

/// The state of a context: how many bytes it has taken, in 8 bytes, little-endian, the chaining value, and
/// the bytes of the block that is not whole yet.
///
/// # Safety
/// At `context` is aws-lc's state of `hash`, and nothing writes it meanwhile.
unsafe fn save(hash: Hash, context: *const c_void) -> Result<SecretBytes, BackendError> {
    let (words, width) = chaining_words(hash).ok_or(BackendError)?;
    let chained = 8 + words * width;
    let mut state = SecretBytes::zeroed(chained + block_bytes(width));
    let out = state.as_mut_bytes();
    let put = |out: &mut [u8], words: &[u32]| {
        for (to, from) in out.as_chunks_mut().0.iter_mut().zip(words) {
            *to = from.to_le_bytes();
        }
    };
    // SAFETY: by this function's contract the hash's own state is there.
    let (bits, begun) = unsafe {
        match (words, width) {
            (4, _) => {
                let context = &*context.cast::<sys::md5_state_st>();
                put(&mut out[8..], &context.h);
                out[chained..].copy_from_slice(&context.data);
                (u64::from(context.Nh) << 32 | u64::from(context.Nl), context.num)
            }
            (5, _) => {
                let context = &*context.cast::<sys::sha_state_st>();
                put(&mut out[8..], &context.h);
                out[chained..].copy_from_slice(&context.data);
                (u64::from(context.Nh) << 32 | u64::from(context.Nl), context.num)
            }
            (_, 4) => {
                let context = &*context.cast::<sys::sha256_state_st>();
                put(&mut out[8..], &context.h);
                out[chained..].copy_from_slice(&context.data);
                (u64::from(context.Nh) << 32 | u64::from(context.Nl), context.num)
            }
            _ => {
                let context = &*context.cast::<sys::sha512_state_st>();
                for (to, from) in out[8..].as_chunks_mut().0.iter_mut().zip(&context.h) {
                    *to = from.to_le_bytes();
                }
                out[chained..].copy_from_slice(&context.p);
                (context.Nl, context.num)
            }
        }
    };
    out[..8].copy_from_slice(&(bits / 8).to_le_bytes());
    state.truncate(chained + begun as usize);
    Ok(state)
}

/// HKDF-SHA256 (RFC 5869, extract and expand) with an empty salt.
pub(crate) fn hkdf_sha256(key: &[u8], info: &[u8], out: &mut [u8]) -> Result<(), BackendError> {
    // SAFETY: all slices are read or written by their lengths; a null salt has length 0.
    ok(unsafe {
        sys::HKDF(
            out.as_mut_ptr(),
            out.len(),
            description(Hash::Sha256),
            key.as_ptr(),
            key.len(),
            ptr::null(),
            0,
            info.as_ptr(),
            info.len(),
        )
    })
}

/// HKDF-Extract of RFC 5869.
pub(crate) fn hkdf_extract(
    hash: Hash,
    salt: &[u8],
    key: &[u8],
) -> Result<SecretBytes, BackendError> {
    let mut out = SecretBytes::zeroed(hash.len());
    let mut length = out.len();
    // SAFETY: salt and key are read by their lengths; the hash's length is written, which fills the buffer.
    ok(unsafe {
        sys::HKDF_extract(
            out.as_mut_bytes().as_mut_ptr(),
            &mut length,
            description(hash),
            key.as_ptr(),
            key.len(),
            salt.as_ptr(),
            salt.len(),
        )
    })?;
    Ok(out)
}

/// HKDF-Expand of RFC 5869, to `length` bytes.
pub(crate) fn hkdf_expand(
    hash: Hash,
    key: &[u8],
    info: &[u8],
    length: usize,
) -> Result<SecretBytes, BackendError> {
    let mut out = SecretBytes::zeroed(length);
    // SAFETY: key and info are read by their lengths, and the output has the stated length.
    ok(unsafe {
        sys::HKDF_expand(
            out.as_mut_bytes().as_mut_ptr(),
            length,
            description(hash),
            key.as_ptr(),
            key.len(),
            info.as_ptr(),
            info.len(),
        )
    })?;
    Ok(out)
}

/// SP 800-56C's one-step key derivation with a hash, to `length` bytes.
pub(crate) fn one_step_kdf(
    hash: Hash,
    secret: &[u8],
    info: &[u8],
    length: usize,
) -> Result<SecretBytes, BackendError> {
    let mut out = SecretBytes::zeroed(length);
    // SAFETY: secret and info are read by their lengths, and the output has the stated length.
    ok(unsafe {
        sys::SSKDF_digest(
            out.as_mut_bytes().as_mut_ptr(),
            length,
            description(hash),
            secret.as_ptr(),
            secret.len(),
            info.as_ptr(),
            info.len(),
        )
    })?;
    Ok(out)
}

/// PBKDF2 (RFC 8018) with HMAC, to `length` bytes.
pub(crate) fn pbkdf2(
    hash: Hash,
    password: &[u8],
    salt: &[u8],
    iterations: u32,
    length: usize,
) -> Result<SecretBytes, BackendError> {
    let mut out = SecretBytes::zeroed(length);
    // SAFETY: password and salt are read by their lengths, and the output has the stated length.
    ok(unsafe {
        sys::PKCS5_PBKDF2_HMAC(
            password.as_ptr().cast(),
            password.len(),
            salt.as_ptr(),
            salt.len(),
            iterations,
            description(hash),
            length,
            out.as_mut_bytes().as_mut_ptr(),
        )
    })?;
    Ok(out)
}

/// scrypt (RFC 7914) with the costs N, r and p, to `length` bytes. The caller bounds the memory.
pub(crate) fn scrypt(
    password: &[u8],
    salt: &[u8],
    [n, r, p]: [u64; 3],
    length: usize,
) -> Result<SecretBytes, BackendError> {
    let mut out = SecretBytes::zeroed(length);
    // SAFETY: password and salt are read by their lengths, and the output has the stated length.
    ok(unsafe {
        sys::EVP_PBE_scrypt(
            password.as_ptr().cast(),
            password.len(),
            salt.as_ptr(),
            salt.len(),
            n,
            r,
            p,
            usize::MAX,
            out.as_mut_bytes().as_mut_ptr(),
            length,
        )
    })?;
    Ok(out)
}

/// SHA3-256 of the parts, one after the other.
pub(crate) fn sha3_256(parts: &[&[u8]]) -> SecretBytes {
    // SAFETY: takes nothing and returns a pointer to a static.
    keccak(unsafe { sys::EVP_sha3_256() }, parts, 32)
}

/// `length` bytes of SHAKE128 of `data`.
pub(crate) fn shake128(data: &[u8], length: usize) -> SecretBytes {
    // SAFETY: takes nothing and returns a pointer to a static.
    keccak(unsafe { sys::EVP_shake128() }, &[data], length)
}

/// `length` bytes of SHAKE256 of `data`.
pub(crate) fn shake256(data: &[u8], length: usize) -> SecretBytes {
    // SAFETY: takes nothing and returns a pointer to a static.
    keccak(unsafe { sys::EVP_shake256() }, &[data], length)
}

/// SHAKE256 of data that comes in parts.
pub(crate) struct Shake256(OwnedPointer<sys::EVP_MD_CTX>);

impl Shake256 {
    pub(crate) fn new() -> Self {
        // SAFETY: a fresh context is ours, and is initialised with a static description.
        unsafe {
            let context =
                OwnedPointer::new(sys::EVP_MD_CTX_new()).expect("hashing failed: out of memory");
            must(sys::EVP_DigestInit_ex(context.as_ptr(), sys::EVP_shake256(), ptr::null_mut()));
            Self(context)
        }
    }

    pub(crate) fn update(&mut self, part: &[u8]) {
        // SAFETY: the context is initialised, and the part is read by its length.
        must(unsafe { sys::EVP_DigestUpdate(self.0.as_ptr(), part.as_ptr().cast(), part.len()) });
    }

    pub(crate) fn finish(self, length: usize) -> Vec<u8> {
        let mut out = vec![0; length];
        // SAFETY: the context is initialised, and the output has the length that is passed.
        must(unsafe { sys::EVP_DigestFinalXOF(self.0.as_ptr(), out.as_mut_ptr(), length) });
        out
    }
}

/// `length` is the hash's own, or any if it is extendable.
fn keccak(description: *const sys::EVP_MD, parts: &[&[u8]], length: usize) -> SecretBytes {
    let mut out = SecretBytes::zeroed(length);
    // SAFETY: a fresh context is ours and initialised with a static description; the parts are read by their lengths;
    // the output has the hash's length, or the one passed to FinalXOF.
    unsafe {
        let context =
            OwnedPointer::new(sys::EVP_MD_CTX_new()).expect("hashing failed: out of memory");
        must(sys::EVP_DigestInit_ex(context.as_ptr(), description, ptr::null_mut()));
        for part in parts {
            must(sys::EVP_DigestUpdate(context.as_ptr(), part.as_ptr().cast(), part.len()));
        }
        let start = out.as_mut_bytes().as_mut_ptr();
        if description == sys::EVP_shake128() || description == sys::EVP_shake256() {
            must(sys::EVP_DigestFinalXOF(context.as_ptr(), start, length));
        } else {
            assert_eq!(length, sys::EVP_MD_CTX_size(context.as_ptr()), "the hash's length");
            must(sys::EVP_DigestFinal_ex(context.as_ptr(), start, ptr::null_mut()));
        }
    }
    out
}
