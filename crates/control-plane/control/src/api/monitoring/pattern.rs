//! Filter patterns of CloudWatch Logs, of unstructured text: terms that a record must have, `?one ?of`
//! several, `-none`; several words in quotation marks are one term.
//!
//! "Filter pattern syntax for metric filters, subscription filters, filter log events, and Live Tail" in
//! AWS's guide: "Filter patterns are case sensitive."

/// A parsed filter pattern.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct FilterPattern {
    all: Vec<String>,
    any: Vec<String>,
    none: Vec<String>,
    /// The pattern is for JSON records, which these logs don't have.
    is_json: bool,
}

impl FilterPattern {
    /// # Errors
    /// The reason why it is malformed.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let mut pattern = Self::default();
        match text.chars().next() {
            Some('{') if text.ends_with('}') => return Ok(Self { is_json: true, ..pattern }),
            Some('{' | '[' | '%') => {
                return Err("only terms, ?terms, -terms and \"phrases\" are supported".to_owned());
            }
            _ => {}
        }
        let mut rest = text;
        while !rest.is_empty() {
            let (kind, behind) = match rest.strip_prefix(['?', '-']) {
                Some(behind) => (rest.chars().next(), behind),
                None => (None, rest),
            };
            let (term, behind) = term(behind)?;
            match kind {
                Some('?') => pattern.any.push(term),
                Some(_) => pattern.none.push(term),
                None => pattern.all.push(term),
            }
            rest = behind.trim_start();
        }
        // "If you combine ? with other terms, the ? terms are ignored."
        if !pattern.all.is_empty() {
            pattern.any.clear();
        }
        Ok(pattern)
    }

    pub(super) fn fits(&self, text: &str) -> bool {
        let has = |term: &String| text.contains(term.as_str());
        !self.is_json
            && self.all.iter().all(has)
            && (self.any.is_empty() || self.any.iter().any(has))
            && !self.none.iter().any(has)
    }
}

/// The first term of a text, and the rest.
fn term(text: &str) -> Result<(String, &str), String> {
    let Some(quoted) = text.strip_prefix('"') else {
        let end = text.find(char::is_whitespace).unwrap_or(text.len());
        let (term, behind) = text.split_at(end);
        let plain = |c: char| c.is_alphanumeric() || c == '_';
        if term.is_empty() || !term.chars().all(plain) {
            return Err(
                "a term with characters other than letters, digits and _ must be in double quotes"
                    .to_owned(),
            );
        }
        return Ok((term.to_owned(), behind));
    };
    let mut term = String::new();
    let mut chars = quoted.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '"' => return Ok((term, &quoted[at + 1..])),
            '\\' => term.extend(chars.next().map(|(_, c)| c)),
            c => term.push(c),
        }
    }
    Err("a closing double quote is missing".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD: &str =
        "Opcode : CN_LOGIN (0xd)\nResponse : 0:HSM Return: SUCCESS\nUser Name : admin";

    #[test]
    fn a_pattern_fits_as_the_guide_says() {
        for (pattern, fits) in [
            ("", true),
            ("CN_LOGIN", true),
            ("cn_login", false),
            ("CN_LOGIN SUCCESS", true),
            ("CN_LOGIN mallory", false),
            ("?CN_LOGOUT ?CN_LOGIN", true),
            ("?CN_LOGOUT ?mallory", false),
            ("CN_LOGIN -mallory", true),
            ("CN_LOGIN -SUCCESS", false),
            (r#""User Name : admin""#, true),
            (r#"-"User Name : admin""#, false),
            (r#""0:HSM Return: SUCCESS" admin"#, true),
            ("{ $.user = admin }", false),
        ] {
            assert_eq!(FilterPattern::parse(pattern).unwrap().fits(RECORD), fits, "{pattern}");
        }
    }

    #[test]
    fn what_is_not_understood_is_refused() {
        for pattern in ["[a, b]", "%CN_.*%", r#""no end"#, "a:b", "-", "?", "{"] {
            assert!(FilterPattern::parse(pattern).is_err(), "{pattern}");
        }
    }
}
