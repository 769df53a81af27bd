//! Dual-function operations (PKCS#11 2.40, section 5.13): one call advances two operations, which begin and end
//! separately.
//!
//! Both must be active. A length query or a short buffer advances neither. Any other error ends the failing operation
//! and the cipher.

use cryptoki_sys::*;

use crate::abi::raw::{InputBuffer, OutputBuffer};
use crate::digest::{self, DigestOperation};
use crate::error::{Ckr, Result};
use crate::operation::ActiveOperations;
use crate::session::Session;
use crate::{encrypt, sign};

fn active(is: bool) -> Result<()> {
    if is { Ok(()) } else { Err(Ckr(CKR_OPERATION_NOT_INITIALIZED)) }
}

/// Feeds the plaintext to the digest.
fn hash(_: &Session<'_>, place: &mut Option<DigestOperation>, plain: &[u8]) -> Result<()> {
    digest::take(place, plain)
}

macro_rules! update {
    ($($(#[$doc:meta])+ $name:ident: $cipher:ident beside $other:ident by $take:path;)+) => {$(
        $(#[$doc])+
        pub(crate) fn $name(
            session: &Session<'_>,
            data: InputBuffer<'_>,
            output: &mut OutputBuffer<'_>,
        ) -> Result<()> {
            let ActiveOperations { $cipher, $other, .. } = &mut *session.operations();
            active($other.is_some())?;
            encrypt::update_beside(session, $cipher, data, output, |plain| {
                $take(session, $other, plain)
            })
        }
    )+};
}

update! {
    /// C_DigestEncryptUpdate.
    digest_encrypt: encrypt beside digest by hash;
    /// C_DecryptDigestUpdate.
    decrypt_digest: decrypt beside digest by hash;
    /// C_SignEncryptUpdate.
    sign_encrypt: encrypt beside sign by sign::take;
    /// C_DecryptVerifyUpdate.
    decrypt_verify: decrypt beside verify by sign::take;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cipher::Direction::{Decrypt, Encrypt};
    use crate::fake::{self, AES, GENERIC, input, output, with_mechanism};
    use crate::verify;
    use strongroom_crypto::Hash;

    const IV: [u8; 16] = [3; 16];
    const DATA: &[u8] = b"forty bytes of data in several pieces...";

    type Update = fn(&Session<'_>, InputBuffer<'_>, &mut OutputBuffer<'_>) -> Result<()>;

    /// Puts `data` through `update` in two pieces, each asked for its length first.
    fn pieces(session: &Session<'_>, update: Update, data: &[u8]) -> Vec<u8> {
        let (first, second) = data.split_at(7);
        let mut all = Vec::new();
        for piece in [first, second] {
            let length = output(None, |out| update(session, input(piece), out)).1;
            // A part that fills a block gives that at least.
            if piece.len() >= 16 {
                let small = output(Some(15), |out| update(session, input(piece), out));
                assert_eq!(small.0, Err(Ckr(CKR_BUFFER_TOO_SMALL)));
            }
            let given = output(Some(length), |out| update(session, input(piece), out));
            given.0.unwrap();
            all.extend(given.2);
        }
        all
    }

    fn begin_cipher(session: &Session<'_>, direction: crate::cipher::Direction) {
        with_mechanism(CKM_AES_CTR, &ctr(), |given| encrypt::init(session, direction, given, AES))
            .unwrap();
    }

    fn ctr() -> Vec<u8> {
        [(128 as CK_ULONG).to_ne_bytes().as_slice(), &IV].concat()
    }

    fn begin_digest(session: &Session<'_>) {
        with_mechanism(CKM_SHA256, &[], |given| digest::init(session, given)).unwrap();
    }

    fn ended(session: &Session<'_>, direction: crate::cipher::Direction) -> Vec<u8> {
        output(Some(64), |out| encrypt::finish(session, direction, out)).2
    }

    #[test]
    fn what_is_encrypted_and_decrypted_is_digested_once_however_often_lengths_are_asked_for() {
        let (session, _) = fake::token();
        let digested = || output(Some(32), |out| digest::finish(&session, out)).2;
        begin_cipher(&session, Encrypt);
        begin_digest(&session);
        let mut sealed = pieces(&session, digest_encrypt, DATA);
        sealed.extend(ended(&session, Encrypt));
        assert_eq!(digested(), Hash::Sha256.digest(DATA));

        begin_cipher(&session, Decrypt);
        begin_digest(&session);
        // The last part comes with C_DecryptFinal, which digests nothing.
        let opened = pieces(&session, decrypt_digest, &sealed);
        assert_eq!(digested(), Hash::Sha256.digest(&opened));
        assert_eq!([opened, ended(&session, Decrypt)].concat(), DATA);
    }

    #[test]
    fn what_is_encrypted_is_signed_and_what_is_decrypted_is_verified() {
        let (session, _) = fake::token();
        let whole = &DATA[..32];
        begin_cipher(&session, Encrypt);
        with_mechanism(CKM_SHA256_HMAC, &[], |given| sign::init(&session, given, GENERIC)).unwrap();
        let mut sealed = pieces(&session, sign_encrypt, whole);
        sealed.extend(ended(&session, Encrypt));
        let mac = output(Some(32), |out| sign::finish(&session, out)).2;

        begin_cipher(&session, Decrypt);
        with_mechanism(CKM_SHA256_HMAC, &[], |given| verify::init(&session, given, GENERIC))
            .unwrap();
        assert_eq!(pieces(&session, decrypt_verify, &sealed), whole);
        assert_eq!(verify::finish(&session, input(&mac)), Ok(()));
    }

    #[test]
    fn both_operations_must_be_active_and_the_one_that_is_stays_so() {
        let (session, _) = fake::token();
        let none = Err(Ckr(CKR_OPERATION_NOT_INITIALIZED));
        let call = |update: Update| output(Some(64), |out| update(&session, input(DATA), out)).0;
        begin_cipher(&session, Encrypt);
        begin_cipher(&session, Decrypt);
        for update in [digest_encrypt, decrypt_digest, sign_encrypt, decrypt_verify] {
            assert_eq!(call(update), none);
        }
        ended(&session, Encrypt);
        begin_digest(&session);
        assert_eq!(call(digest_encrypt), none);
        assert_eq!(call(decrypt_digest), Ok(()));
    }
}
