//! Members that appear twice in one object. `serde_json` keeps the last one and says nothing.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::path::JsonPath;
use crate::text;

/// The paths of the repeated members of a file that [`super::value`] has accepted.
#[must_use]
pub fn repeated(file: &[u8]) -> Vec<String> {
    let (text, mut found) = (text::decode_lossy(file), Vec::new());
    let search = DuplicateKeyVisitor { path: JsonPath::Root, found: &mut found };
    let _ = search.deserialize(&mut serde_json::Deserializer::from_str(&text));
    found
}

struct DuplicateKeyVisitor<'a> {
    path: JsonPath<'a>,
    found: &'a mut Vec<String>,
}

impl<'de> DeserializeSeed<'de> for DuplicateKeyVisitor<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

macro_rules! skip {
    ($($visit:ident($($kind:ty)?)),*) => {
        $(fn $visit<E>(self $(, _: $kind)?) -> Result<(), E> { Ok(()) })*
    };
}

impl<'de> Visitor<'de> for DuplicateKeyVisitor<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    skip! { visit_unit(), visit_bool(bool), visit_i64(i64), visit_u64(u64), visit_f64(f64), visit_str(&str) }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        for at in 0usize.. {
            let item =
                DuplicateKeyVisitor { path: JsonPath::Item(&self.path, at), found: self.found };
            if items.next_element_seed(item)?.is_none() {
                break;
            }
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let mut seen = BTreeSet::new();
        while let Some(name) = members.next_key::<String>()? {
            let path = JsonPath::Member(&self.path, &name);
            if seen.contains(&name) {
                self.found.push(path.to_string());
            }
            members.next_value_seed(DuplicateKeyVisitor { path, found: self.found })?;
            seen.insert(name);
        }
        Ok(())
    }
}
