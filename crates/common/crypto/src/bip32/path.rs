//! Derivation paths as people write them: `m/44'/60'/0'/0/5`.

use std::str::FromStr;

/// The bit that marks a hardened step.
pub const HARDENED: u32 = 1 << 31;

/// A parsed path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DerivationPath {
    /// It begins with `m`, so it must be applied to a seed or a master key.
    pub is_absolute: bool,
    /// The indices, with [`HARDENED`].
    pub steps: Vec<u32>,
}

impl FromStr for DerivationPath {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = text.trim().split('/').peekable();
        let is_absolute = parts.next_if(|part| part.eq_ignore_ascii_case("m")).is_some();
        let step = |part: &str| {
            // Word processors and web pages turn the apostrophe into the last two.
            let hardened = part.strip_suffix(['\'', 'h', 'H', '’', '′']);
            let digits = Some(hardened.unwrap_or(part))
                .filter(|it| it.bytes().all(|byte| byte.is_ascii_digit()));
            let index = digits
                .and_then(|digits| digits.parse().ok())
                .filter(|index: &u32| *index < HARDENED);
            index.map(|index| if hardened.is_some() { index | HARDENED } else { index }).ok_or_else(|| {
                let part: String = part.chars().take(16).collect();
                format!("invalid step {part:?}: expected a number below 2^31, with ' or h if hardened, as in m/44'/0'/0'/0/5")
            })
        };
        Ok(Self { is_absolute, steps: parts.map(step).collect::<Result<_, _>>()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_parse_in_each_usual_spelling() {
        for text in ["m/44'/1", "M/44h/1", " m/44H/1\n", "m/44’/1"] {
            assert_eq!(
                text.parse(),
                Ok(DerivationPath { is_absolute: true, steps: vec![HARDENED | 44, 1] })
            );
        }
        assert_eq!("0/5".parse(), Ok(DerivationPath { is_absolute: false, steps: vec![0, 5] }));
        assert_eq!("m".parse(), Ok(DerivationPath { is_absolute: true, steps: Vec::new() }));
        for text in ["", "m/", "m//1", "m/+1", "m/-1", "m/2147483648", "m/1''", "0/m", "m/0x1"] {
            assert!(text.parse::<DerivationPath>().is_err(), "{text}");
        }
    }
}
