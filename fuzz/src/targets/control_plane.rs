//! What anyone can send to the control plane: requests to its API, to its console, and to a host's agent.

use std::collections::BTreeSet;
use std::path::Path;

use strongroom_aws::document::{DEPTH_MAX, Document};
use strongroom_protocols::agent::LINE_BYTES_MAX;

use crate::input::Fields;

/// Lines: the path, X-Amz-Target, Content-Type, smithy-protocol, and then the body. An empty header is absent.
pub(super) fn request(data: &[u8]) -> bool {
    let mut lines = data.splitn(5, |byte| *byte == b'\n');
    let [path, target, content_type, smithy] =
        [(); 4].map(|()| std::str::from_utf8(lines.next().unwrap_or_default()).unwrap_or_default());
    let body = lines.next().unwrap_or_default();
    if let Some(form) = strongroom_control::fuzzing::form(body) {
        check_form(&form, 0);
    }
    let headers = [target, content_type, smithy].map(|it| (!it.is_empty()).then_some(it));
    let input = strongroom_control::fuzzing::request(path, headers, body);
    assert!(matches!(input, None | Some(Document::Map(_))));
    input.is_some()
}

/// A form's depth is bounded, and the names in each of its maps are unique.
fn check_form(document: &Document, depth: usize) {
    assert!(depth <= DEPTH_MAX + 1);
    match document {
        Document::List(items) => items.iter().for_each(|item| check_form(item, depth + 1)),
        Document::Map(members) => {
            let mut names = BTreeSet::new();
            for (name, member) in members {
                assert!(names.insert(name));
                check_form(member, depth + 1);
            }
        }
        _ => {}
    }
}

pub(super) fn request_seeds() -> Vec<Vec<u8>> {
    let form = "/\n\napplication/x-www-form-urlencoded; charset=utf-8\n\nAction=";
    let seeds = [
        format!("{form}GetCallerIdentity"),
        format!(
            "{form}GetMetricStatistics&Period=60&StartTime=2026-11-24T15%3A00%3A00.5Z&ReturnData=true\
             &Dimensions.member.1.Name=a+b&Dimensions.member.2.Name=c&Statistics.member.1=Sum"
        ),
        "/\nBaldrApiService.ListTags\napplication/x-amz-json-1.1\n\n{}".to_owned(),
        "/\nGraniteServiceVersion20100801.ListMetrics\napplication/x-amz-json-1.0\n\n{}".to_owned(),
        "/service/BaldrApiService/operation/ListTags\n\napplication/cbor\nrpc-v2-cbor\n".to_owned(),
    ];
    seeds.map(String::into_bytes).into()
}

/// A Cookie header, and a form. A link that is made of a form has no markup, and parses to the same form.
pub(super) fn console(data: &[u8]) -> bool {
    use strongroom_console::fuzzing::{cookie, form_link};

    let text = String::from_utf8_lossy(data);
    if let Some(value) = cookie(&text, "session") {
        assert!(!value.contains(';') && text.contains(&format!("session={value}")));
    }
    let Some(link) = form_link(&text) else { return false };
    assert!(!link.contains(['<', '>', '"', '#']) && !link.contains(char::is_control));
    assert_eq!(form_link(&link[1..]).as_ref(), Some(&link));
    true
}

pub(super) fn console_seeds() -> Vec<Vec<u8>> {
    vec![
        b"page=1&label=a+b%3C%C3%BC&zone=a&zone=&flag".to_vec(),
        b"session2=a; other=\xff; session=0123abcd".to_vec(),
    ]
}

/// A stream yields its first line, wherever it is cut. The first byte says where. An accepted HSM id names a directory
/// inside the agent's own.
pub(super) fn agent(data: &[u8]) -> bool {
    use strongroom_host_agent::server::fuzzing::{accepted_hsm_id, request};

    let mut fields = Fields(data);
    let cut = usize::from(fields.byte());
    let stream = fields.rest();
    let (first, second) = stream.split_at(cut.min(stream.len()));
    let (line, is_request) = request(first, second);
    let expected = stream.iter().take_while(|byte| **byte != b'\n').take(LINE_BYTES_MAX as usize);
    assert!(line.iter().eq(expected));
    if let Some(id) = accepted_hsm_id(&line) {
        assert_eq!(Path::new(&id).file_name(), Some(id.as_ref()));
    }
    is_request
}

pub(super) fn agent_seeds() -> Vec<Vec<u8>> {
    let status = |id: &str| {
        let line =
            format!(r#"{{"Look":{{"hsm_id":"{id}","address":"127.0.1.10","port_offset":0}}}}"#);
        [&[0], line.as_bytes()].concat()
    };
    vec![
        b"\x05{\"Enrol\":\"0123abcd\"}\nmore".to_vec(),
        b"\xff\"Offer\"".to_vec(),
        status("hsm-abcdefghijk"),
        status("hsm-a/../b"),
    ]
}
