//! Reads a kit's PEM as password managers, chats and word processors return it.
//!
//! Only the Base64 characters carry data, and the contents are authenticated. So everything else can be ignored
//! without the risk of a silent misread.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;

const BEGIN: &str = "BEGINSTRONGROOM";
const END: &str = "ENDSTRONGROOM";
/// What follows both, for each kind of file.
const LABELS: [&str; 3] = ["RECOVERYKIT", "SPLITKIT", "KITSHARE"];
/// How the Base64 of each kind begins.
const MAGICS: [&str; 2] = ["U1JTRUFM", "U1JTUExJ"];
/// Escapes of JSON, HTML and URLs, and what they stand for.
const ESCAPES: [(&str, &str); 16] = [
    ("\\n", ""),
    ("\\r", ""),
    ("\\t", ""),
    ("<br>", ""),
    ("<br/>", ""),
    ("<br />", ""),
    ("<p>", ""),
    ("</p>", ""),
    ("&nbsp;", ""),
    ("&#43;", "+"),
    ("%0A", ""),
    ("%0D", ""),
    ("%20", ""),
    ("%3D", ""),
    ("%2B", "+"),
    ("%2F", "/"),
];

/// The bytes of a kit or share. An error names what has happened to the text.
pub(crate) fn decode(text: &str) -> Result<Vec<u8>, String> {
    let mut letters =
        ESCAPES.iter().fold(text.to_owned(), |text, (escape, plain)| text.replace(escape, plain));
    letters.retain(|it| it.is_ascii_alphanumeric() || "+/".contains(it));
    let body = match letters.split_once(BEGIN) {
        Some((_, rest)) if rest.contains(BEGIN) => {
            return Err("it has more than one kit or share: give each a file of its own".into());
        }
        Some((_, rest)) => {
            let (body, _) = rest
                .split_once(END)
                .ok_or("it is cut off before its END line, as by a field with a length limit")?;
            LABELS
                .iter()
                .find_map(|label| body.strip_prefix(label))
                .ok_or("it is another kind of Strongroom file")?
        }
        None => letters.split(END).next().unwrap_or_default(),
    };
    let has_both_cases = body.contains(char::is_lowercase) && body.contains(char::is_uppercase);
    if !has_both_cases
        && MAGICS
            .iter()
            .any(|magic| body.to_ascii_uppercase().contains(&magic.to_ascii_uppercase()))
    {
        return Err("its letters were changed to upper or lower case".into());
    }
    if !MAGICS.iter().any(|magic| body.starts_with(magic)) {
        return Err(match letters.contains(END) {
            true => "its beginning is missing or changed".into(),
            false => "it has no line -----BEGIN STRONGROOM RECOVERY KIT-----".into(),
        });
    }
    // By chance, that happens to one kit in 10^20.
    if let Some(lost) = ['+', '/'].into_iter().find(|it| body.len() > 2500 && !body.contains(*it)) {
        return Err(format!("each {lost} in it was removed or replaced, as a web form does"));
    }
    STANDARD_NO_PAD.decode(body).map_err(|_| "characters were added to it or lost".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kit() -> (Vec<u8>, String) {
        let bytes: Vec<u8> =
            b"SRSEAL".iter().copied().chain((0..=255).cycle().take(2500)).collect();
        let text = strongroom_files::pem::encode("STRONGROOM RECOVERY KIT", &bytes);
        (bytes, text)
    }

    #[test]
    fn reformatted_text_is_read() {
        let (bytes, text) = kit();
        let without_labels: String = text.lines().filter(|it| !it.starts_with('-')).collect();
        let breaks = ["", " ", "\\n", "<br>", "\n> ", "\u{200b}\u{2028}", "\n\n"]
            .map(|it| text.replace('\n', it));
        let others = [
            text.replace("--", "\u{2014}"),
            text.replace(' ', "\u{a0}"),
            format!("Notes: \"{text}\", 2026"),
            without_labels,
        ];
        for changed in breaks.iter().chain(&others) {
            assert_eq!(decode(changed).as_ref(), Ok(&bytes), "{changed}");
        }
    }

    #[test]
    fn loss_is_named() {
        let (_, text) = kit();
        for (changed, words) in [
            (text[..1000].to_owned(), "cut off"),
            (text[100..].to_owned(), "beginning"),
            (text.to_lowercase(), "lower case"),
            (text.to_uppercase(), "upper"),
            (text.replace('+', " "), "each +"),
            (text.repeat(2), "more than one"),
        ] {
            assert!(decode(&changed).unwrap_err().contains(words), "{words}");
        }
    }
}
