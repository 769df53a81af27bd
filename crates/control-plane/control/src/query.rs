//! AWS's query protocol, for STS and for CloudWatch's older clients (Debian's CLI, say): a form comes
//! in, XML goes out.

use std::fmt::Write as _;

use strongroom_aws::document::{DEPTH_MAX, Document};
use strongroom_aws::encoding::form_value;
use strongroom_aws::timestamp::parse_iso8601_ms;
use strongroom_aws::xml;

use crate::server::AwsService;

/// A form carries no types. These lists name CloudWatch's members that are not strings.
const TIMES: [&str; 2] = ["StartTime", "EndTime"];
const NUMBERS: [&str; 2] = ["Period", "MaxDatapoints"];
const TRUTHS: [&str; 2] = ["ReturnData", "IncludeLinkedAccounts"];
/// The one output of theirs that is a map rather than a structure.
const MAP: &str = "ExtendedStatistics";
const LIST_MAX: usize = 1_000;

/// The operation that a form names.
pub(crate) fn action(body: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(body).ok()?;
    let mut pairs = text.split('&').filter_map(|pair| pair.split_once('='));
    pairs.find(|(name, _)| *name == "Action").map(|(_, value)| value)
}

/// Reads a form: `Dimensions.member.1.Name=ClusterId&…`
///
/// # Errors
/// The reason why it is malformed.
pub(crate) fn decode(body: &[u8]) -> Result<Document, String> {
    let text = std::str::from_utf8(body).map_err(|_| "the form is not valid UTF-8".to_owned())?;
    let mut document = Document::Map(Vec::new());
    for pair in text.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').ok_or("a form field is not name=value")?;
        let (name, value) = (form_value(name)?, form_value(value)?);
        if name != "Action" && name != "Version" {
            put(&mut document, &name, value, 0)?;
        }
    }
    Ok(document)
}

/// Puts a value where its name says.
fn put(into: &mut Document, name: &str, value: String, depth: usize) -> Result<(), String> {
    if depth > DEPTH_MAX {
        return Err(format!("more than {DEPTH_MAX} levels of nesting"));
    }
    let (first, rest) = name.split_once('.').map_or((name, None), |(a, b)| (a, Some(b)));
    // A list's items are `member.1`, `member.2` and so on, in order.
    if let (true, Some(rest)) = (first == "member", rest) {
        let (number, rest) = rest.split_once('.').map_or((rest, None), |(a, b)| (a, Some(b)));
        if matches!(into, Document::Map(members) if members.is_empty()) {
            *into = Document::List(Vec::new());
        }
        let Document::List(items) = into else {
            return Err("a parameter is used both as a list and as another type".to_owned());
        };
        let number: usize = number.parse().map_err(|_| "expected a list index after `member.`")?;
        if number == items.len() + 1 && number <= LIST_MAX {
            items.push(Document::Map(Vec::new()));
        }
        let item = number.checked_sub(1).and_then(|at| items.get_mut(at));
        let item = item.ok_or("list indexes must count up from 1")?;
        match rest {
            Some(rest) => put(item, rest, value, depth + 1)?,
            None => *item = Document::Text(value),
        }
        return Ok(());
    }
    let Document::Map(members) = into else {
        return Err("a parameter is used both as a structure and as another type".to_owned());
    };
    let at = members.iter().position(|(known, _)| known == first).unwrap_or_else(|| {
        members.push((first.to_owned(), Document::Map(Vec::new())));
        members.len() - 1
    });
    match rest {
        Some(rest) => put(&mut members[at].1, rest, value, depth + 1)?,
        None => members[at].1 = typed(first, value)?,
    }
    Ok(())
}

fn typed(name: &str, value: String) -> Result<Document, String> {
    let wrong = |what: &str| format!("{name} is not {what}");
    Ok(if TIMES.contains(&name) {
        Document::Time(
            parse_iso8601_ms(&value).ok_or_else(|| wrong("a valid ISO 8601 time in UTC"))?,
        )
    } else if NUMBERS.contains(&name) {
        Document::Integer(value.parse().map_err(|_| wrong("a number"))?)
    } else if TRUTHS.contains(&name) {
        Document::Bool(value.parse().map_err(|_| wrong("true or false"))?)
    } else {
        Document::Text(value)
    })
}

/// An operation's output.
pub(crate) fn encode(action: &str, output: &Document, request_id: &str) -> Vec<u8> {
    let mut text = String::new();
    write("", output, &mut text);
    xml::response(namespace(action), action, &text, request_id)
}

/// A refusal.
pub(crate) fn encode_error(
    action: &str,
    code: &str,
    status: u16,
    message: &str,
    request_id: &str,
) -> Vec<u8> {
    let error = format!("<Code>{code}</Code><Message>{}</Message>", xml::escaped(message));
    xml::error_response(namespace(action), status, &error, request_id)
}

fn namespace(action: &str) -> &'static str {
    if AwsService::of_action(action) == AwsService::Sts {
        xml::STS_NAMESPACE
    } else {
        "http://monitoring.amazonaws.com/doc/2010-08-01/"
    }
}

fn write(name: &str, document: &Document, out: &mut String) {
    match document {
        Document::Null => {}
        Document::Bool(is) => *out += &is.to_string(),
        Document::Integer(number) => *out += &number.to_string(),
        Document::Float(number) => *out += &number.to_string(),
        Document::Text(text) => *out += &xml::escaped(text),
        Document::Time(ms) => *out += &strongroom_audit::json::time(*ms),
        Document::List(items) => items.iter().for_each(|item| element("member", item, out)),
        Document::Map(members) if name == MAP => {
            for (key, value) in members {
                out.push_str("<entry>");
                element("key", &Document::text(key.as_str()), out);
                element("value", value, out);
                out.push_str("</entry>");
            }
        }
        Document::Map(members) => members.iter().for_each(|(name, item)| element(name, item, out)),
    }
}

fn element(name: &str, document: &Document, out: &mut String) {
    let _ = write!(out, "<{name}>");
    write(name, document, out);
    let _ = write!(out, "</{name}>");
}

#[cfg(test)]
mod tests {
    use super::*;
    use strongroom_aws::document::DocumentBuilder;

    #[test]
    fn a_form_is_read_as_the_structure_that_it_stands_for() {
        let form =
            b"Action=GetMetricStatistics&Version=2010-08-01&Namespace=AWS%2FCloudHSM&Period=60\
            &StartTime=2026-11-24T15%3A00%3A00.5Z&Dimensions.member.1.Name=ClusterId\
            &Dimensions.member.1.Value=a+b&Dimensions.member.2.Name=HsmId&Statistics.member.1=Sum";
        assert_eq!(action(form), Some("GetMetricStatistics"));
        let cluster =
            DocumentBuilder::default().text("Name", "ClusterId").text("Value", "a b").done();
        let hsm = DocumentBuilder::default().text("Name", "HsmId").done();
        let expected = DocumentBuilder::default()
            .text("Namespace", "AWS/CloudHSM")
            .with("Period", Document::Integer(60))
            .with("StartTime", Document::Time(1_795_532_400_500))
            .with("Dimensions", Document::List(vec![cluster, hsm]))
            .with("Statistics", Document::List(vec![Document::text("Sum")]))
            .done();
        assert_eq!(decode(form), Ok(expected));
    }

    #[test]
    fn a_form_that_cannot_be_is_refused() {
        let deep = format!("{}=1", ["a"; 100].join("."));
        for form in [
            "a",
            "a=%zz",
            "a=%f",
            "a=%ff",
            "a.member.2=x",
            "a.member.x=x",
            "a.member.0=x",
            "a=1&a.b=2",
            "a.member.1=x&a.b=1",
            "Period=x",
            "StartTime=yesterday",
            "StartTime=2026-02-31T00:00:00Z",
            &deep,
        ] {
            assert!(decode(form.as_bytes()).is_err(), "{form}");
        }
    }

    #[test]
    fn a_reply_is_xml_whatever_it_holds() {
        let percentiles = Document::Map(vec![("p99".to_owned(), Document::Float(1.5))]);
        let point = DocumentBuilder::default()
            .with("Timestamp", Document::Time(1_795_532_400_000))
            .with("ExtendedStatistics", percentiles)
            .done();
        let output = DocumentBuilder::default()
            .text("Label", "<a & b>\u{1}")
            .with("Datapoints", Document::List(vec![point]))
            .done();
        let text = String::from_utf8(encode("GetMetricStatistics", &output, "id")).unwrap();
        assert!(text.contains("<Label>&lt;a &amp; b&gt;\u{fffd}</Label>"), "{text}");
        let point = "<Datapoints><member><Timestamp>2026-11-24T15:00:00.000Z</Timestamp><ExtendedStatistics>\
                     <entry><key>p99</key><value>1.5</value></entry></ExtendedStatistics></member></Datapoints>";
        assert!(text.contains(point), "{text}");
    }
}
