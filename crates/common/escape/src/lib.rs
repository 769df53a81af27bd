//! Shows users' text in terminals, commands, logs and spreadsheets without letting it move the cursor, break a line or reorder one.

#![forbid(unsafe_code)]

use std::borrow::Cow;
use std::fmt::Write as _;

/// Whether a character acts on the text around it: controls, line and paragraph separators, bidirectional formatting,
/// and the invisible ones that make two names look alike. The joiners stay, since scripts and emoji need them.
#[must_use]
pub fn is_unprintable(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}'
        )
}

/// One line of text, with each unprintable character as `\u000a`.
#[must_use]
pub fn line(text: &str) -> Cow<'_, str> {
    escaped(text, is_unprintable)
}

/// The same for text whose line breaks are our own, such as a message. JSON stays JSON with the same value: it has
/// unprintable characters only inside its strings.
#[must_use]
pub fn lines(text: &str) -> Cow<'_, str> {
    escaped(text, |character| is_unprintable(character) && !matches!(character, '\n' | '\t'))
}

/// Quotes a word for a POSIX shell.
#[must_use]
pub fn shell_quote(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-:@%+=,".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

fn escaped(text: &str, is_escaped: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.chars().any(&is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        if is_escaped(character) {
            // Writing to a String has no error.
            let _ = write!(escaped, "\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    Cow::Owned(escaped)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "a\nb\r\u{1b}[2J\u{7f}\u{9b}\u{2028}\u{202e}\u{2066}ü";

    #[test]
    fn line_has_no_control_and_keeps_other_text() {
        assert_eq!(line(HOSTILE), r"a\u000ab\u000d\u001b[2J\u007f\u009b\u2028\u202e\u2066ü");
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let value = serde_json::json!({ "name": HOSTILE });
        let text = format!("{value:#}");
        assert!(!lines(&text).chars().any(|it| is_unprintable(it) && it != '\n'));
        assert_eq!(serde_json::from_str::<serde_json::Value>(&lines(&text)).unwrap(), value);
    }

    #[test]
    fn a_shell_reads_back_every_word() {
        for word in ["", "plain/word-1.2", "two words", "it's", "$(reboot)", "`id`", "a;b\n\"c\\"] {
            let output = std::process::Command::new("sh")
                .arg("-c")
                .arg(format!("printf %s {}", shell_quote(word)))
                .output()
                .unwrap();
            assert_eq!(String::from_utf8(output.stdout).unwrap(), word);
        }
    }
}
