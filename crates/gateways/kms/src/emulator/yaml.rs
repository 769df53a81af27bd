//! YAML as a [`Document`] whose scalars are all strings: a key of 64 decimal digits must not become a number.

use std::collections::BTreeSet;

use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};
use strongroom_aws::document::{DEPTH_MAX, Document};

/// Reads a text with at most one document. An error names the line, and quotes nothing.
pub(super) fn decode(text: &str) -> Result<Document, String> {
    let mut reader = EventReader { parser: Parser::new_from_str(text), line: 1 };
    let mut document = None;
    loop {
        match reader.next()? {
            Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd => {}
            Event::StreamEnd => return Ok(document.unwrap_or(Document::Null)),
            _ if document.is_some() => return Err(reader.error("expected only one document")),
            event => document = Some(reader.value(event, 0)?),
        }
    }
}

struct EventReader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    /// Of the last event.
    line: usize,
}

impl<'a> EventReader<'a> {
    fn next(&mut self) -> Result<Event<'a>, String> {
        let (event, span) = self
            .parser
            .next_event()
            .ok_or_else(|| self.error("the file ends too early"))?
            .map_err(|e| format!("line {}: invalid YAML: {}", e.marker().line(), e.info()))?;
        self.line = span.start.line();
        Ok(event)
    }

    /// The value that begins with `event`.
    fn value(&mut self, event: Event<'a>, depth: usize) -> Result<Document, String> {
        match event {
            _ if depth > DEPTH_MAX => Err(self.error("the values are nested too deeply")),
            Event::Scalar(text, ScalarStyle::Plain, ..) if ["", "~", "null"].contains(&&*text) => {
                Ok(Document::Null)
            }
            Event::Scalar(text, ..) => Ok(Document::text(text)),
            Event::SequenceStart(..) => {
                let mut items = Vec::new();
                loop {
                    match self.next()? {
                        Event::SequenceEnd => return Ok(Document::List(items)),
                        event => items.push(self.value(event, depth + 1)?),
                    }
                }
            }
            Event::MappingStart(..) => {
                let (mut members, mut names) = (Vec::new(), BTreeSet::new());
                loop {
                    let name = match self.next()? {
                        Event::MappingEnd => return Ok(Document::Map(members)),
                        Event::Scalar(name, ..) if names.insert(name.clone()) => name,
                        _ => return Err(self.error("a member's name is repeated, or is no string")),
                    };
                    let event = self.next()?;
                    members.push((name.into_owned(), self.value(event, depth + 1)?));
                }
            }
            // Nested references can make a small file endless.
            _ => Err(self.error("references such as *name are not supported: repeat the value")),
        }
    }

    fn error(&self, problem: &str) -> String {
        format!("line {}: {problem}", self.line)
    }
}
