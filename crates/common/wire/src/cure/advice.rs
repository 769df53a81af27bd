//! A text whose cures are still values.

use std::ops::Add;

use prost::Message;

use super::{Cure, CureContext, Procedure};

/// An [`Advice`] from texts and cures.
#[macro_export]
macro_rules! advice {
    ($($part:expr),+ $(,)?) => { $crate::cure::Advice::default() $(+ $part)+ };
}

/// A text as it reads for an unknown cluster, which released programs show, and the cures in it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Advice {
    /// The text.
    pub text: String,
    /// In the order of the text.
    pub cures: Vec<CureSpan>,
}

/// The place of a cure in a text.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CureSpan {
    /// The offset of its first byte.
    #[prost(uint64, tag = "1")]
    pub start: u64,
    /// The offset after its last byte.
    #[prost(uint64, tag = "2")]
    pub end: u64,
    /// The cure.
    #[prost(message, required, tag = "3")]
    pub cure: Cure,
    /// In a status's `warning_cures`: the number of the warning.
    #[prost(uint64, tag = "4")]
    pub warning: u64,
}

impl Advice {
    /// The text for this cluster. A cure keeps its sender's words if this version does not know it, or its span is wrong.
    pub fn print(&self, context: &CureContext) -> String {
        let (mut printed, mut done) = (String::new(), 0);
        for CureSpan { start, end, cure, .. } in &self.cures {
            let [start, end] = [start, end].map(|it| usize::try_from(*it).unwrap_or(usize::MAX));
            if let Some(before) = self.text.get(done..start)
                && self.text.get(start..end).is_some()
                && Procedure::try_from(cure.procedure).is_ok()
            {
                printed += before;
                printed += &cure.print(context);
                done = end;
            }
        }
        printed + &self.text[done..]
    }
}

impl<T: Into<Self>> Add<T> for Advice {
    type Output = Self;

    fn add(mut self, more: T) -> Self {
        let (more, offset) = (more.into(), self.text.len() as u64);
        self.text += &more.text;
        self.cures.extend(more.cures.into_iter().map(|span| CureSpan {
            start: span.start.saturating_add(offset),
            end: span.end.saturating_add(offset),
            ..span
        }));
        self
    }
}

impl From<String> for Advice {
    fn from(text: String) -> Self {
        Self { text, cures: Vec::new() }
    }
}

impl From<&str> for Advice {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<Cure> for Advice {
    fn from(cure: Cure) -> Self {
        let text = cure.print(&CureContext::default());
        Self { cures: vec![CureSpan { start: 0, end: text.len() as u64, cure, warning: 0 }], text }
    }
}

impl From<Procedure> for Advice {
    fn from(procedure: Procedure) -> Self {
        Cure::from(procedure).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command;

    fn context() -> CureContext {
        CureContext { dir: "d".to_owned(), names_dir: true, ..CureContext::default() }
    }

    #[test]
    fn users_text_is_not_taken_for_a_cure() {
        let advice = advice!["the key `strongroom up` is held: run ", command!("confirm-clock")];
        assert_eq!(
            advice.print(&context()),
            "the key `strongroom up` is held: run `strongroom confirm-clock --dir d`"
        );
    }

    #[test]
    fn unknown_cure_or_wrong_span_keeps_the_senders_words() {
        let faults: [fn(&mut CureSpan); 4] = [
            |it| it.cure.procedure = 999,
            |it| it.start = 1,
            |it| it.end = u64::MAX,
            |it| it.end = 0,
        ];
        for fault in faults {
            let mut advice = advice!["é", command!("up")];
            fault(&mut advice.cures[0]);
            assert_eq!(advice.print(&context()), "é`strongroom up`");
        }
    }
}
