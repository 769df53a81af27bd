//! Finds the extended public key in what wallets export: a key with its origin, a descriptor (BIP-380), or JSON.

/// Shorter words, such as JSON's member `xpub`, are no keys.
const KEY_CHARS_MIN: usize = 24;
/// A descriptor's usual ranges of receiving and change addresses. They say how the account key is used.
const ADDRESS_RANGES: [&str; 7] = ["", "/*", "/**", "/0/*", "/1/*", "/<0;1>/*", "/{0,1}/*"];

/// The one extended public key in a text. The error says why there is none, and quotes nothing.
pub fn find_public(text: &str) -> Result<&str, &'static str> {
    if has_private(text) {
        return Err(
            "it has a private key (xprv) or a recovery phrase: export the wallet's public key (xpub) instead",
        );
    }
    let mut keys = extended_keys(text, "pub");
    let key = keys.next().ok_or("it has no key that begins with xpub, ypub, zpub, tpub, upub or vpub. An address, a plain public key or a UR code will not do")?;
    if keys.any(|other| other != key) {
        return Err("it has several keys, as for several accounts or signers: give one of them");
    }
    let is_range = |after: &str| {
        let ends_path =
            |rest: &str| !rest.starts_with(|c: char| c.is_ascii_alphanumeric() || "/*".contains(c));
        let after = after.chars().take(KEY_CHARS_MIN).collect::<String>().to_ascii_lowercase();
        // JSON writers escape these.
        let after = after.replace("\\/", "/").replace("\\u003c", "<").replace("\\u003e", ">");
        ADDRESS_RANGES.iter().any(|range| after.strip_prefix(range).is_some_and(ends_path))
    };
    if !text.split(key).skip(1).all(is_range) {
        return Err(
            "a path follows the key, so it names a child: give the key alone, and derive that path from it",
        );
    }
    Ok(key)
}

/// Whether a text has an extended private key, or has the form of a BIP-39 phrase in English.
pub fn has_private(text: &str) -> bool {
    // People number the words.
    let words = || {
        text.split(|c: char| c.is_whitespace() || c.is_ascii_digit() || ".,)".contains(c))
            .filter(|it| !it.is_empty())
    };
    let is_phrase = [12, 15, 18, 21, 24].contains(&words().count())
        && words().all(|word| {
            (3..=8).contains(&word.len()) && word.bytes().all(|it| it.is_ascii_lowercase())
        });
    is_phrase || extended_keys(text, "prv").next().is_some()
}

fn extended_keys<'a>(text: &'a str, half: &str) -> impl Iterator<Item = &'a str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric());
    words.filter(move |word| word.len() >= KEY_CHARS_MIN && &word[1..4] == half)
}

#[cfg(test)]
mod tests {
    use crate::bip32::{decode_public, encode_public};

    /// BIP-32's first test vector.
    const KEY: &str = "xpub661MyMwAqRbcFtXgS5sYJABqqG9YLmC4Q1Rdap9gSE8NqtwybGhePY2gZ29ESFjqJoCu1Rupje8YtGqsefD265TMg7usUDFdp6W1EGMcet8";

    fn read(form: &str) -> Result<Option<String>, &'static str> {
        decode_public(form.replace("KEY", KEY).as_bytes())
            .map(|(key, info, version)| encode_public(&key, &info, version))
    }

    #[test]
    fn exported_forms_give_the_same_key() {
        for form in [
            "\u{feff}KEY\r\n",
            r#"{"desc": "wpkh(KEY/\u003c0;1\u003E/*)"}"#,
            "[3442193e/84'/0'/0']KEY",
            "tr([3442193e/86h/0h/0h]KEY/<0;1>/*)#8fhd9pwu",
            "# Receive\nsh(wpkh(KEY/0/*))\n# Change\nsh(wpkh(KEY/1/*))",
            r#"{"xpub": "KEY", "descriptor": "wpkh(KEY\/0\/*)"}"#,
        ] {
            assert_eq!(read(form), Ok(Some(KEY.to_owned())), "{form}");
        }
    }

    #[test]
    fn refusal_names_the_cause() {
        for (form, cause) in [
            (KEY.replace("xpub", "xprv"), "private key"),
            ("abandon ".repeat(11) + "about", "recovery phrase"),
            (format!("wsh(multi(2,KEY/0/*,{}/0/*))", KEY.replace('8', "9")), "several keys"),
            ("wpkh(KEY/84/0/*)".to_owned(), "names a child"),
            ("KEY/0/5".to_owned(), "names a child"),
            ("bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4".to_owned(), "An address"),
            (format!("{}\n{}", &KEY[..80], &KEY[80..]), "111 characters"),
            (KEY.replace('o', "0"), "0, O, I or l"),
            (KEY.replace("xpub", "Zpub"), "multisig"),
        ] {
            assert!(read(&form).unwrap_err().contains(cause), "{form}");
        }
    }
}
