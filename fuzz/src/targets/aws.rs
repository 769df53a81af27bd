//! What anyone can send to the control plane or a gateway: signed requests, and CBOR and JSON bodies. Also AWS's profiles,
//! and the responses of S3.

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::sigv4::{self, Request, SecretAccessKey, Signer};
use strongroom_aws::{cbor, json, s3, xml};
use strongroom_files::escape::is_unprintable;

const SIGNER: Signer<'static> = Signer {
    key: "AKIDEXAMPLE000000000",
    secret: "a secret that protects nothing",
    region: "sr-west-1",
    service: "kms",
    time: 1_800_000_000,
    unsigned: &[],
};
const BODY: &[u8] = br#"{"KeyId":"alias/example"}"#;

/// Lines: the path, the query, the body, and then headers as `name:value`. Only the signed body verifies.
pub(super) fn sigv4(data: &[u8]) -> bool {
    let mut lines = data.split(|byte| *byte == b'\n');
    let [path, query] = [(); 2].map(|()| String::from_utf8_lossy(lines.next().unwrap_or_default()));
    let body = lines.next().unwrap_or_default();
    let header = |line: &[u8]| {
        let (name, value) = line.split_at(line.iter().position(|byte| *byte == b':')?);
        Some((String::from_utf8_lossy(name).to_ascii_lowercase(), value[1..].to_vec()))
    };
    let headers: Vec<_> = lines.filter_map(header).collect();
    let request = Request {
        method: "POST",
        path: &path,
        query: &query,
        headers: &sigv4::borrow_headers(&headers),
        body,
    };
    let _ = (sigv4::claimed_key(&request), sigv4::claimed_region(&request));
    let secret = SecretAccessKey::of(SIGNER.secret);
    let secret_of = |id: &str| (id == SIGNER.key).then_some(&secret);
    let is_verified =
        sigv4::verify(&request, SIGNER.region, SIGNER.service, SIGNER.time, secret_of).is_ok();
    assert!(!is_verified || body == BODY);
    is_verified
}

pub(super) fn sigv4_seeds() -> Vec<Vec<u8>> {
    let seed = |path: &str| {
        let sent = SIGNER.sign(
            path,
            &[("host", "kms.example"), ("x-amz-target", "TrentService.Encrypt")],
            BODY,
        );
        let headers = sent.headers.iter().map(|(name, value)| [name.as_bytes(), value].join(&b':'));
        let lines =
            [sent.path.into_bytes(), sent.query.into_bytes(), sent.body].into_iter().chain(headers);
        lines.collect::<Vec<_>>().join(&b'\n')
    };
    vec![seed("/"), seed("/kms/xks/v1/keys/a%20b/encrypt")]
}

/// What is decoded can be encoded, and that reads the same again.
pub(super) fn cbor(data: &[u8]) -> bool {
    let Ok(document) = cbor::decode(data) else { return false };
    let encoded = cbor::encode(&document);
    assert_eq!(cbor::decode(&encoded).map(|again| cbor::encode(&again)), Ok(encoded));
    true
}

fn sample_document() -> Document {
    let items = [
        Document::Integer(-70_000),
        Document::Bool(true),
        Document::Null,
        Document::Time(1_800_000_000_123),
    ];
    DocumentBuilder::default()
        .text("ClusterId", "cluster-abc")
        .blob("Data", b"\x00\x01")
        .list("Items", items)
        .done()
}

pub(super) fn cbor_seeds() -> Vec<Vec<u8>> {
    // Java's SDK writes maps, lists and texts of indefinite length.
    vec![
        cbor::encode(&sample_document()),
        b"\xbf\x61a\x9f\x7f\x61b\x61c\xff\xf9\x3c\x00\xff\xff".to_vec(),
    ]
}

/// A value comes from one line of the file.
pub(super) fn profile(data: &[u8]) -> bool {
    let text = String::from_utf8_lossy(data);
    let value = strongroom_aws::profile::setting(&text, "profile a b", "role_arn");
    let value = strongroom_aws::profile::nested_setting(&text, "services a", "s3", "endpoint_url")
        .or(value);
    assert!(value.is_none_or(|value| !value.is_empty() && !value.contains('\n')));
    value.is_some()
}

pub(super) fn profile_seeds() -> Vec<Vec<u8>> {
    vec![
        b"[services a]\ns3 =\n# c\n  endpoint_url = b\nkms =\n".to_vec(),
        b"[default]\ns3 =\n  addressing_style = path\n[profile  'a b'] # c\nROLE_ARN: arn:aws\n"
            .to_vec(),
    ]
}

/// A document survives a round trip.
pub(super) fn json(data: &[u8]) -> bool {
    let Ok(document) = json::decode(data) else { return false };
    assert_eq!(json::decode(&json::encode(&document)), Ok(document));
    true
}

pub(super) fn json_seeds() -> Vec<Vec<u8>> {
    vec![
        json::encode(&sample_document()),
        br#"{"a":[[{"b":"\ud83d\ude00\n"}],-1.5e300,18446744073709551615],"c":{}}"#.to_vec(),
    ]
}

/// A body as a page of a list, as a refusal, and as text to escape. A list ends, an error is short and safe to print,
/// and a region can't change the host's domain.
pub(super) fn s3(data: &[u8]) -> bool {
    let text = String::from_utf8_lossy(data);
    if !text.contains(char::is_control) {
        let element = xml::element(&format!("<E>{}</E>", xml::escaped(&text)), "E");
        assert_eq!(element.unwrap_or_default(), *text);
    }
    for status in [301, 400, 403] {
        let (error, region) = s3::fuzzing::refusal(status, data);
        assert!(!error.contains(is_unprintable) && error.len() < 16 * 1024, "{error:?}");
        let region = region.unwrap_or_default();
        assert!(region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-'));
    }
    let objects = s3::fuzzing::list(&text, "new/", "a").unwrap_or_default();
    assert!(objects.iter().all(|(name, _)| name.as_str() > "a"));
    !objects.is_empty()
}

pub(super) fn s3_seeds() -> Vec<Vec<u8>> {
    let object =
        |key: &str| format!("<Contents><Key>{}</Key><Size>7</Size></Contents>", xml::escaped(key));
    let error =
        "<Code>RequestTimeout</Code><Message>a &lt;b&gt;.</Message><Region>eu-west-3</Region>";
    vec![
        ["new/", "new/a", "new/b&c", "old/d"].map(object).concat().into_bytes(),
        format!("{}<NextContinuationToken>t</NextContinuationToken>", object("new/b")).into_bytes(),
        format!("<Error>{error}</Error>").into_bytes(),
    ]
}
