//! Encrypts under a passphrase as people type it: keyboards and systems differ in how they encode an accent.

use strongroom_crypto::SecretBytes;
use strongroom_seal::{Error, PassphraseSeal, Seal as _};
use unicode_normalization::UnicodeNormalization as _;
use zeroize::Zeroizing;

/// The forms of a passphrase. New files use the first: NFC, without blanks at its end. Version 0.3.0 used it as typed.
fn forms(passphrase: &SecretBytes) -> Vec<Zeroizing<String>> {
    let typed = Zeroizing::new(String::from_utf8_lossy(passphrase.as_bytes()).into_owned());
    let mut found = Vec::new();
    for text in [typed.trim_end_matches([' ', '\t']), &typed] {
        for form in
            [text.nfc().collect(), text.nfd().collect(), text.to_owned()].map(Zeroizing::new)
        {
            if !form.is_empty() && !found.contains(&form) {
                found.push(form);
            }
        }
    }
    found
}

pub(crate) fn seal(passphrase: &SecretBytes, secret: &[u8]) -> Result<Vec<u8>, Error> {
    let form = forms(passphrase).into_iter().next().unwrap_or_default();
    PassphraseSeal::new(SecretBytes::copied(form.as_bytes()))?.seal(secret)
}

/// Returns a message about `what` on failure.
pub(crate) fn open(
    passphrase: &SecretBytes,
    sealed: &[u8],
    what: &str,
) -> Result<SecretBytes, String> {
    for form in forms(passphrase) {
        match PassphraseSeal::new(SecretBytes::copied(form.as_bytes()))
            .and_then(|it| it.open(sealed))
        {
            Err(Error::WrongPassphrase) => {}
            Err(e @ Error::Damaged(_)) => return Err(format!("{what} is {e}; use another copy")),
            result => return result.map_err(|e| format!("cannot open {what}: {e}")),
        }
    }
    Err(format!("the passphrase of {what} is wrong"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_of_0_3_0_opens_in_either_normal_form() {
        let secret = |text: &str| SecretBytes::copied(text.as_bytes());
        for (stored, typed) in
            [("caf\u{e9}", "cafe\u{301} "), ("cafe\u{301}", "caf\u{e9}"), ("a ", "a ")]
        {
            let sealed = strongroom_seal::fuzzing::cheap_blob(stored.as_bytes(), b"kit").unwrap();
            assert!(open(&secret(typed), &sealed, "it").unwrap().ct_eq(b"kit"));
            assert!(open(&secret("cafe"), &sealed, "it").is_err());
        }
    }
}
