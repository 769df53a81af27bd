//! The one JSON object that every command prints.
//!
//! `{"error_code": 0, "data": …}` on success, `{"error_code": 1, "data": "message"}` on failure, on
//! standard output, pretty-printed with two spaces as CloudHSM's CLI does.

use std::io::{self, Write};

use serde_json::{Value, json};

use crate::error::Result;

/// The members of `data` whose elements are [`packed`].
const PACKED_LISTS: [&str; 2] = ["matched_keys", "last_uses"];

/// An element of one of [`PACKED_LISTS`], as its JSON text. That takes a tenth of the memory, and a list may be long.
pub(crate) fn packed(element: &Value) -> Value {
    Value::String(element.to_string().into_boxed_str().into())
}

/// Writes the object and a newline.
pub(crate) fn write(out: impl Write, result: &Result<Value>) -> io::Result<()> {
    let mut out = io::BufWriter::new(out);
    write!(out, "{{\n  \"error_code\": {},\n  \"data\": ", u8::from(result.is_err()))?;
    match result {
        Ok(data) => write_value(&mut out, data, 1, false)?,
        Err(error) => write_value(&mut out, &json!(error.to_string()), 1, false)?,
    }
    writeln!(out, "\n}}")?;
    out.flush()
}

/// As serde_json's pretty printer, but it unpacks one element at a time.
fn write_value(
    out: &mut impl Write,
    value: &Value,
    depth: usize,
    is_packed_list: bool,
) -> io::Result<()> {
    let text = |value: &Value| strongroom_files::escape::lines(&value.to_string()).into_owned();
    let (brackets, members): (_, Vec<(Option<&String>, &Value)>) = match value {
        Value::Array(all) if !all.is_empty() => {
            (['[', ']'], all.iter().map(|it| (None, it)).collect())
        }
        Value::Object(all) if !all.is_empty() => {
            (['{', '}'], all.iter().map(|(name, it)| (Some(name), it)).collect())
        }
        _ => return out.write_all(text(value).as_bytes()),
    };
    for (place, (name, member)) in members.into_iter().enumerate() {
        write!(out, "{}\n{:2$}", if place == 0 { brackets[0] } else { ',' }, "", 2 * depth + 2)?;
        if let Some(name) = name {
            write!(out, "{}: ", text(&json!(name)))?;
        }
        let unpacked =
            member.as_str().filter(|_| is_packed_list).map(serde_json::from_str).transpose()?;
        let is_list = depth == 1 && name.is_some_and(|name| PACKED_LISTS.contains(&name.as_str()));
        write_value(out, unpacked.as_ref().unwrap_or(member), depth + 1, is_list)?;
    }
    write!(out, "\n{:1$}{2}", "", 2 * depth, brackets[1])
}

/// The object's text, without a final newline.
#[cfg(test)]
pub(crate) fn render(result: &Result<Value>) -> String {
    let mut text = Vec::new();
    write(&mut text, result).unwrap();
    String::from_utf8(text).unwrap().trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Error;

    #[test]
    fn packed_elements_print_as_plain_ones() {
        let key =
            json!({ "label": "a\"b", "tags": {}, "users": [1, [], { "matched_keys": ["x"] }] });
        let expected =
            json!({ "error_code": 0, "data": { "matched_keys": [key, key], "count": 2 } });
        let data = json!({ "matched_keys": [packed(&key), key], "count": 2 });
        assert_eq!(render(&Ok(data)), format!("{expected:#}"));
    }

    #[test]
    fn success_and_failure_look_as_cloudhsm_prints_them() {
        assert_eq!(
            render(&Ok(json!("Logout successful"))),
            "{\n  \"error_code\": 0,\n  \"data\": \"Logout successful\"\n}"
        );
        assert_eq!(
            render(&Err(Error::Selection { matched: 48 })),
            "{\n  \"error_code\": 1,\n  \"data\": \"Key selection criteria matched 48 keys. Refine \
             selection criteria to select a single key.\"\n}"
        );
    }
}
