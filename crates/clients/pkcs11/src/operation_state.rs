//! Moves a digest's state between sessions (PKCS#11 2.40, section 5.6, C_GetOperationState), as Java's
//! `MessageDigest.clone` does.
//!
//! Only SHA-1 and SHA-2 work. The backend hides SHA-3's state, and keyed operations run in the HSM: both give
//! CKR_STATE_UNSAVEABLE. A state holds up to a block of the data in plaintext.

use cryptoki_sys::*;
use strongroom_crypto::{Hash, Hasher};
use strongroom_wire::wipe::Wiped;

use crate::abi::raw::{InputBuffer, OutputBuffer};
use crate::digest::DigestOperation;
use crate::error::{Ckr, Result};
use crate::session::Session;

/// A state's prefix. Then come the hash's CKM_ number in 8 bytes, little-endian, the hash's own state, and the check.
const FORMAT: &[u8; 8] = b"SRdigst1";
/// The check is a truncated SHA-256 of everything before it. It detects a damaged state.
const CHECK_BYTES: usize = 8;
/// Longer than the longest state there is.
const STATE_BYTES_MAX: usize = 1024;

/// C_GetOperationState.
pub(crate) fn get(session: &Session<'_>, output: &mut OutputBuffer<'_>) -> Result<()> {
    let operations = session.operations();
    let digest = operations.saveable()?;
    let state = digest.state().ok_or(Ckr(CKR_STATE_UNSAVEABLE))?;
    let mut all = Wiped::with_capacity(STATE_BYTES_MAX);
    all.append(FORMAT);
    all.append(&digest.hash().mechanism().to_le_bytes());
    all.append(state.as_bytes());
    let check = check(&all);
    all.append(&check);
    output.write(&all).map(drop)
}

/// C_SetOperationState. Replaces all of the session's operations except a search.
pub(crate) fn set(
    session: &Session<'_>,
    state: InputBuffer<'_>,
    keys: [CK_OBJECT_HANDLE; 2],
) -> Result<()> {
    let state = state.at_most(STATE_BYTES_MAX, CKR_SAVED_STATE_INVALID)?;
    let digest = read(state).ok_or(Ckr(CKR_SAVED_STATE_INVALID))?;
    if keys != [0; 2] {
        return Err(Ckr(CKR_KEY_NOT_NEEDED));
    }
    session.operations().only(digest);
    Ok(())
}

fn read(state: &[u8]) -> Option<DigestOperation> {
    let (all, given) = state.split_last_chunk::<CHECK_BYTES>()?;
    if *given != check(all) {
        return None;
    }
    let (mechanism, state) = all.strip_prefix(FORMAT)?.split_first_chunk::<8>()?;
    let hash = Hash::from_mechanism(u64::from_le_bytes(*mechanism))?;
    Some(DigestOperation::going_on(hash, Hasher::restored(hash, state)?))
}

fn check(bytes: &[u8]) -> [u8; CHECK_BYTES] {
    let digest = Hash::Sha256.digest(bytes);
    std::array::from_fn(|at| digest[at])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest;
    use crate::fake::{self, input, output, with_mechanism};

    fn begin(session: &Session<'_>, kind: CK_MECHANISM_TYPE) {
        with_mechanism(kind, &[], |given| digest::init(session, given)).unwrap();
    }

    #[test]
    fn a_digest_goes_on_in_another_session_from_where_it_was_saved() {
        let (first, _) = fake::token();
        let module = first.module;
        let second = fake::open(module, CKF_SERIAL_SESSION).unwrap();
        let second = Session::find(module, second).unwrap();
        for kind in [CKM_SHA_1, CKM_SHA224, CKM_SHA256, CKM_SHA384, CKM_SHA512, CKM_SHA512_256] {
            begin(&first, kind);
            let (_, length, empty) = output(Some(1024), |out| get(&first, out));
            assert_eq!(output(None, |out| get(&first, out)).1, length);
            let small = output(Some(length - 1), |out| get(&first, out));
            assert_eq!(small.0, Err(Ckr(CKR_BUFFER_TOO_SMALL)));
            digest::update(&first, input(&[7; 200])).unwrap();
            let (_, _, saved) = output(Some(1024), |out| get(&first, out));
            digest::update(&first, input(b"end")).unwrap();
            let expected = output(Some(64), |out| digest::finish(&first, out)).2;
            set(&second, input(&saved), [0; 2]).unwrap();
            digest::update(&second, input(b"end")).unwrap();
            assert_eq!(output(Some(64), |out| digest::finish(&second, out)).2, expected);
            // A fresh state replaces an active digest.
            begin(&second, CKM_SHA3_256);
            set(&second, input(&empty), [0; 2]).unwrap();
            digest::update(&second, input(&[7; 200])).unwrap();
            digest::update(&second, input(b"end")).unwrap();
            assert_eq!(output(Some(64), |out| digest::finish(&second, out)).2, expected);
        }
    }

    #[test]
    fn what_is_no_state_is_refused_and_changes_nothing() {
        let (session, _) = fake::token();
        let none = output(Some(1024), |out| get(&session, out));
        assert_eq!(none.0, Err(Ckr(CKR_OPERATION_NOT_INITIALIZED)));
        begin(&session, CKM_SHA256);
        let (_, _, saved) = output(Some(1024), |out| get(&session, out));
        for at in 0..saved.len() {
            let mut bent = saved.clone();
            bent[at] ^= 1;
            let refused = set(&session, input(&bent), [0; 2]);
            assert_eq!(refused, Err(Ckr(CKR_SAVED_STATE_INVALID)), "{at}");
        }
        for other in [&[][..], &saved[1..], &[0; 2000]] {
            let refused = set(&session, input(other), [0; 2]);
            assert_eq!(refused, Err(Ckr(CKR_SAVED_STATE_INVALID)));
        }
        let keys = set(&session, input(&saved), [1, 0]);
        assert_eq!(keys, Err(Ckr(CKR_KEY_NOT_NEEDED)));
        assert_eq!(output(Some(32), |out| digest::finish(&session, out)).0, Ok(()));
    }

    #[test]
    fn sha3_and_what_works_with_keys_cannot_be_saved() {
        let (session, _) = fake::token();
        let unsaveable = Err(Ckr(CKR_STATE_UNSAVEABLE));
        begin(&session, CKM_SHA3_256);
        assert_eq!(output(Some(1024), |out| get(&session, out)).0, unsaveable);
        output(Some(32), |out| digest::finish(&session, out)).0.unwrap();
        begin(&session, CKM_SHA256);
        with_mechanism(CKM_SHA256_HMAC, &[], |given| {
            crate::sign::init(&session, given, fake::GENERIC)
        })
        .unwrap();
        assert_eq!(output(Some(1024), |out| get(&session, out)).0, unsaveable);
    }
}
