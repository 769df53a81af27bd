//! Compares an output with the guide's form: names, order and constant values. Patterns match the values that vary.

use serde_json::Value;

/// Asserts that `actual` has the form of `documented`, which is JSON with patterns for strings:
/// `<hex>` (`0x…`), `<reference>` (`0x` and sixteen digits), `<base64>`, `<text>`, and `<number>` for a
/// number.
///
/// # Panics
/// If the form differs.
pub(crate) fn assert_shape(actual: &Value, documented: &str) {
    let wanted: Value = serde_json::from_str(documented).expect("the documented form is JSON");
    if let Err(at) = matches(actual, &wanted, "data") {
        panic!("{at}\nactual: {actual:#}\ndocumented: {wanted:#}");
    }
}

/// Asserts that all parts are in the text, in this order.
///
/// # Panics
/// If a part is missing.
pub(crate) fn has(text: &str, parts: &[&str]) {
    let mut rest = text;
    for part in parts {
        let at = rest.find(part).unwrap_or_else(|| panic!("no {part:?} (in this order) in {text}"));
        rest = &rest[at + part.len()..];
    }
}

fn matches(actual: &Value, wanted: &Value, at: &str) -> Result<(), String> {
    let good = match (actual, wanted) {
        (Value::Object(actual), Value::Object(wanted)) => {
            let names = |map: &serde_json::Map<String, Value>| {
                map.keys().cloned().collect::<Vec<_>>().join(" ")
            };
            if names(actual) != names(wanted) {
                return Err(format!("{at}: [{}] instead of [{}]", names(actual), names(wanted)));
            }
            for (name, wanted) in wanted {
                matches(&actual[name], wanted, &format!("{at}.{name}"))?;
            }
            true
        }
        (Value::Array(actual), Value::Array(wanted)) => {
            for (number, wanted) in wanted.iter().enumerate() {
                let actual = actual.get(number).ok_or_else(|| format!("{at}: too short"))?;
                matches(actual, wanted, &format!("{at}[{number}]"))?;
            }
            actual.len() == wanted.len()
        }
        (Value::Number(_), Value::String(pattern)) => pattern == "<number>",
        (Value::String(text), Value::String(pattern)) => is_a(text, pattern),
        (actual, wanted) => actual == wanted,
    };
    if good { Ok(()) } else { Err(format!("{at}: {actual} instead of {wanted}")) }
}

fn is_a(text: &str, pattern: &str) -> bool {
    let hex = |text: &str| {
        let digits = text.strip_prefix("0x").unwrap_or_default();
        !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit() || b.is_ascii_lowercase())
    };
    match pattern {
        "<hex>" => hex(text),
        "<reference>" => text.len() == 18 && hex(text),
        "<base64>" => {
            text.len().is_multiple_of(4)
                && !text.is_empty()
                && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"+/=".contains(&b))
        }
        "<text>" => !text.is_empty(),
        _ => text == pattern,
    }
}

#[test]
fn a_shape_knows_names_order_and_patterns() {
    let actual: Value =
        serde_json::from_str(r#"{"a": "0x0000000000000001", "b": [1, "QUI="], "c": true}"#)
            .expect("JSON");
    assert_shape(&actual, r#"{"a": "<reference>", "b": ["<number>", "<base64>"], "c": true}"#);
    for other in [
        r#"{"b": [1, "QUI="], "a": "<hex>", "c": true}"#,
        r#"{"a": "<hex>", "b": [1], "c": true}"#,
        r#"{"a": "<hex>", "b": [1, "QUI="], "c": false}"#,
        r#"{"a": "<base64>", "b": [1, "QUI="], "c": true}"#,
    ] {
        let wanted: Value = serde_json::from_str(other).expect("JSON");
        assert!(matches(&actual, &wanted, "").is_err(), "{other}");
    }
}
