//! YAML as a [`Document`] whose scalars are all strings: a key of 64 decimal digits must not become a number.

use std::collections::{BTreeMap, BTreeSet};

use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};
use strongroom_aws::document::{DEPTH_MAX, Document};

/// What anchors and references may copy in all. Nested references can make a small file endless.
const COPIED_BYTES_MAX: usize = 4 << 20;

/// Reads a text with at most one document. An error names the line, and quotes nothing.
pub(super) fn decode(text: &str) -> Result<Document, String> {
    let mut reader = EventReader {
        parser: Parser::new_from_str(text),
        line: 1,
        anchors: BTreeMap::new(),
        copied_bytes: 0,
    };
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
    anchors: BTreeMap<usize, Document>,
    copied_bytes: usize,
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
        let anchor = match event {
            Event::Alias(anchor) => {
                let value = self.anchors.get(&anchor).cloned();
                let value = value
                    .ok_or_else(|| self.error("a reference is inside the value that it names"))?;
                return self.count_copy(&value, depth).map(|()| value);
            }
            Event::Scalar(_, _, anchor, _)
            | Event::SequenceStart(anchor, _)
            | Event::MappingStart(anchor, _) => anchor,
            _ => 0,
        };
        let value = self.literal(event, depth)?;
        if anchor != 0 {
            self.count_copy(&value, depth)?;
            self.anchors.insert(anchor, value.clone());
        }
        Ok(value)
    }

    fn count_copy(&mut self, value: &Document, depth: usize) -> Result<(), String> {
        self.copied_bytes += size_of::<Document>();
        match value {
            Document::Text(text) => self.copied_bytes += text.len(),
            Document::List(items) => {
                items.iter().try_for_each(|item| self.count_copy(item, depth + 1))?
            }
            Document::Map(members) => {
                for (name, member) in members {
                    self.copied_bytes += name.len();
                    self.count_copy(member, depth + 1)?;
                }
            }
            _ => {}
        }
        if depth > DEPTH_MAX || self.copied_bytes > COPIED_BYTES_MAX {
            return Err(self.error("its references make the file too large or too deep"));
        }
        Ok(())
    }

    fn literal(&mut self, event: Event<'a>, depth: usize) -> Result<Document, String> {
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
                        Event::MappingEnd => return self.merged(members),
                        Event::Scalar(name, ..) if names.insert(name.clone()) => name,
                        _ => return Err(self.error("a member's name is repeated, or is no string")),
                    };
                    let event = self.next()?;
                    members.push((name.into_owned(), self.value(event, depth + 1)?));
                }
            }
            _ => Err(self.error("expected a value")),
        }
    }

    /// A map in which `<<` is replaced by the members that it names. The first member of each name wins.
    fn merged(&self, mut members: Vec<(String, Document)>) -> Result<Document, String> {
        if let Some(at) = members.iter().position(|(name, _)| name == "<<") {
            let sources = match members.remove(at).1 {
                Document::List(sources) => sources,
                source => vec![source],
            };
            for source in sources {
                let Document::Map(more) = source else {
                    return Err(self.error("<< takes only maps"));
                };
                members.extend(more);
            }
            let mut names = BTreeSet::new();
            members.retain(|(name, _)| names.insert(name.clone()));
        }
        Ok(Document::Map(members))
    }

    fn error(&self, problem: &str) -> String {
        format!("line {}: {problem}", self.line)
    }
}
