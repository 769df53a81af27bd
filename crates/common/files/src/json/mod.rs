//! JSON files, and one rule for members that the program does not know.
//!
//! A member that resembles a known one is an error: `clusterKey` must not drop a pin. Any other is returned as
//! a warning for the caller to show, so a file for a newer version still works.

mod path;
mod repeated;
mod typed;

use serde::de::DeserializeOwned;
use serde_json::Value;
use zeroize::Zeroize as _;

use crate::{ParseError, text};

pub use repeated::repeated;

/// The file's value.
///
/// # Errors
/// The file is not JSON. The error has the line and the column.
pub fn value(file: &[u8]) -> Result<Value, ParseError> {
    let text = text::decode(file)?;
    serde_json::from_str(&text).map_err(|error| {
        let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
        let hint = match line.as_bytes().get(error.column().saturating_sub(1)) {
            _ if error.to_string().contains("escape") => " (write \\\\ or / in a Windows path)",
            Some(b'/' | b'#') => " (JSON has no comments)",
            Some(b'\'' | 0x80..) => " (use plain double quotes and spaces)",
            _ => "",
        };
        ParseError(format!("not JSON: {error}{hint}"))
    })
}

/// The file as a `T`, with a warning for each member that `T` does not have.
///
/// # Errors
/// The file is not JSON, or a member is missing, repeated, misspelled or of the wrong type.
pub fn parse<T: DeserializeOwned>(file: &[u8]) -> Result<(T, Vec<String>), ParseError> {
    let mut value = value(file)?;
    let parsed = match repeated(file).first() {
        Some(member) => Err(ParseError(format!("{member}: appears twice: remove one"))),
        None => typed::parse(&value),
    };
    wipe(&mut value);
    parsed
}

/// A warning for each member of `object` that is not `known`. `path` leads to the object, and is empty at the top.
///
/// # Errors
/// A member resembles a known one.
pub fn unknown(object: &Value, path: &str, known: &[&str]) -> Result<Vec<String>, ParseError> {
    let names = object.as_object().into_iter().flat_map(|object| object.keys());
    let judge = |name: &String| {
        let member = child(path, name);
        match resembled(name, known) {
            Some(meant) => {
                Err(ParseError(format!("{member}: is not known: did you mean \"{meant}\"?")))
            }
            None => Ok(format!("{member}: is not known, and is ignored")),
        }
    };
    names.filter(|name| !known.contains(&name.as_str())).map(judge).collect()
}

/// The known name that differs from `name` only by case, punctuation and a typing error (two in a long name).
#[must_use]
pub fn resembled<'a>(name: &str, known: &[&'a str]) -> Option<&'a str> {
    let letters = |name: &str| name.replace(|c: char| !c.is_alphanumeric(), "").to_lowercase();
    let name = letters(name);
    let near = known.iter().filter_map(|&candidate| {
        let spelled = letters(candidate);
        let allowed = match spelled.len() {
            0..4 => 0,
            4..10 => 1,
            _ => 2,
        };
        let distance = strsim::osa_distance(&name, &spelled);
        (distance <= allowed).then_some((distance, candidate))
    });
    near.min().map(|(_, candidate)| candidate)
}

/// The path of a member, as messages show it.
#[must_use]
pub fn child(path: &str, name: &str) -> String {
    let dot = if path.is_empty() { "" } else { "." };
    format!("{path}{dot}{:.80}", name.escape_debug().to_string())
}

fn wipe(value: &mut Value) {
    match value {
        Value::String(text) => text.zeroize(),
        Value::Array(items) => items.iter_mut().for_each(wipe),
        Value::Object(members) => members.values_mut().for_each(wipe),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Deserialize)]
    struct File {
        servers: Option<Vec<Server>>,
    }

    #[derive(Debug, Deserialize)]
    struct Server {
        port: u16,
    }

    #[test]
    fn an_unknown_member_is_a_warning_at_any_depth() {
        let (file, warnings) = parse::<File>(br#"{"servers": [{"port": 7, "rack": 1}]}"#).unwrap();
        assert_eq!(file.servers.unwrap()[0].port, 7);
        assert_eq!(warnings, ["servers[0].rack: is not known, and is ignored"]);
    }

    #[test]
    fn an_error_names_the_member_and_not_its_text() {
        for (file, cause) in [
            (r#"{"Servers": []}"#, "Servers: is not known: did you mean \"servers\"?"),
            (r#"{"servers": [{"prot": 1}]}"#, "servers[0].prot: is not known"),
            (r#"{"servers": [{}]}"#, "servers[0]: missing field `port`"),
            (r#"{"servers": [{"port": "secret"}]}"#, "servers[0].port: invalid type"),
            (r#"{"servers": [{"port": 1, "port": 2}]}"#, "servers[0].port: appears twice"),
            (r#"{"a": "C:\Users"}"#, "Windows path"),
            ("{\n// secret\n}", "line 2 column 1 (JSON has no comments)"),
        ] {
            let error = parse::<File>(file.as_bytes()).unwrap_err().0;
            assert!(error.contains(cause) && !error.contains("secret"), "{file}: {error}");
        }
    }

    #[test]
    fn only_a_near_name_resembles() {
        let known = ["cluster_id", "cluster_key", "zone"];
        for name in ["clusterKey", "CLUSTER-KEY", "cluster_keys", "clsuter_key", "cluster_key "] {
            assert_eq!(resembled(name, &known), Some("cluster_key"), "{name}");
        }
        for name in ["cluster_name", "note", "//", "$schema"] {
            assert_eq!(resembled(name, &known), None, "{name}");
        }
    }
}
