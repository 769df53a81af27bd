//! Parses a command's options according to its usage.
//!
//! A usage is `-k <key-handle> [-m <mechanism>] [-sess]`: an option takes a value if one in angle brackets follows it,
//! and may be left out if it is in square ones.

use crate::error::{Result, bail, usage};
use crate::legacy::keys::handle;

/// The options that were typed.
pub(crate) struct Options<'a> {
    given: Vec<(&'a str, &'a str)>,
    /// The first argument of a command that has no options, as in `help NAME`.
    pub(crate) operand: Option<&'a str>,
}

impl<'a> Options<'a> {
    /// Reads words by a usage.
    pub(crate) fn parse(usage: &str, args: &[&'a str]) -> Result<Self> {
        let mut given = Vec::new();
        let mut rest = args.iter();
        while let Some(word) = rest.next() {
            let takes_value = option(usage, word)
                .ok_or_else(|| usage!("{word} is not an option of this command"))?;
            let value = match takes_value {
                true => *rest.next().ok_or_else(|| usage!("{word} needs a value"))?,
                false => "",
            };
            if given.iter().any(|(name, _)| name == word) {
                bail!("{word} is given twice");
            }
            given.push((*word, value));
        }
        let options = Self { given, operand: None };
        for name in required(usage) {
            options.required(name)?;
        }
        Ok(options)
    }

    /// For a command that has no options: it refuses no argument.
    pub(crate) fn operand_only(args: &[&'a str]) -> Self {
        Self { given: Vec::new(), operand: args.first().copied() }
    }

    /// An option's value, or an empty one if it takes none.
    pub(crate) fn value(&self, name: &str) -> Option<&'a str> {
        self.given.iter().find(|(known, _)| *known == name).map(|(_, value)| *value)
    }

    /// Whether an option was typed.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.value(name).is_some()
    }

    /// The value of an option that must be there.
    pub(crate) fn required(&self, name: &str) -> Result<&'a str> {
        self.value(name).ok_or_else(|| usage!("{name} is missing"))
    }

    /// A key handle.
    pub(crate) fn handle(&self, name: &str) -> Result<u64> {
        handle(self.required(name)?)
    }

    /// A number.
    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>> {
        let parse = |text: &str| text.parse().map_err(|_| usage!("{name}: {text} is not a number"));
        self.value(name).map(parse).transpose()
    }
}

/// Whether an option of a usage takes a value; `None` if the usage has no such option.
fn option(usage: &str, name: &str) -> Option<bool> {
    let mut args = usage.split_whitespace().peekable();
    while let Some(word) = args.next() {
        if name.starts_with('-') && word.trim_matches(['[', ']']) == name {
            return Some(args.peek().is_some_and(|next| next.starts_with('<')));
        }
    }
    None
}

/// The options of a usage that are not in brackets.
fn required(usage: &str) -> impl Iterator<Item = &str> {
    usage.split_whitespace().filter(|word| word.starts_with('-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    const USAGE: &str = "-k <key-handle> -out <file> [-m <mechanism>] [-noheader]";

    fn parse<'a>(args: &[&'a str]) -> Result<Options<'a>, String> {
        Options::parse(USAGE, args).map_err(|error| error.to_string())
    }

    #[test]
    fn options_come_in_any_order_with_the_values_that_the_usage_says() {
        let options = parse(&["-noheader", "-out", "f", "-k", "0x10"]).unwrap();
        assert_eq!(options.handle("-k").ok(), Some(16));
        assert_eq!(options.value("-out"), Some("f"));
        assert!(options.has("-noheader") && !options.has("-m"));
        assert_eq!(options.number("-m").ok(), Some(None));
    }

    #[test]
    fn what_the_usage_does_not_say_is_refused() {
        for args in [
            &["-k", "1"][..],
            &["-k", "1", "-out"],
            &["-k", "1", "-out", "f", "-k", "2"],
            &["-k", "1", "-out", "f", "-x"],
            &["-k", "1", "-out", "f", "stray"],
            &["-k", "1", "-out", "f", "<file>"],
        ] {
            assert!(parse(args).is_err(), "{args:?}");
        }
    }
}
