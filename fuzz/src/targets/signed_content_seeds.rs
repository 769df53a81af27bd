//! Seeds with each extension, name and CMS attribute that approvers see in words. Mutations don't find their identifiers.

use crate::der::{element, identifier as oid, octets};

const TIME: &[u8] = b"\x17\x0d260101000000Z";
const NUMBER: &[u8] = b"\x02\x01\x05";
const TEXT: &[u8] = b"\x0c\x01a";
const URI: &[u8] = b"\x86\x03a:b";
const AUTHENTICODE: &str = "1.3.6.1.4.1.311.2.1.4";

fn tagged(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    element(tag, &parts.concat())
}

/// Takes borrowed parts, unlike `der::sequence`, so that literals and computed parts mix.
fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    tagged(0x30, parts)
}

fn name() -> Vec<u8> {
    sequence(&[&tagged(0x31, &[&sequence(&[&oid("2.5.4.3"), TEXT])])])
}

fn general_names() -> Vec<u8> {
    let other = |id, value: &[u8]| tagged(0xa0, &[&oid(id), &tagged(0xa0, &[value])]);
    let principal = sequence(&[&tagged(0xa0, &[NUMBER]), &tagged(0xa1, &[&sequence(&[TEXT])])]);
    sequence(&[
        &other("1.3.6.1.4.1.311.20.2.3", b"\x1c\x04\0\0\0a"),
        &other("1.3.6.1.4.1.311.25.2.1", b"\x04\x03S-1"),
        &other("1.3.6.1.5.5.7.8.5", b"\x14\x01\xe9"),
        &other("1.3.6.1.5.2.2", &sequence(&[&tagged(0xa0, &[TEXT]), &tagged(0xa1, &[&principal])])),
        b"\x81\x03a@b",
        &tagged(0xa4, &[&name()]),
        b"\x88\x02\x2a\x03",
    ])
}

fn extensions() -> Vec<(&'static str, Vec<u8>)> {
    let point = tagged(0xa0, &[&tagged(0xa0, &[URI])]);
    let subtrees = |tag, address: &[u8]| tagged(tag, &[&sequence(&[&element(0x87, address)])]);
    let (permitted, excluded) =
        (subtrees(0xa0, &[10, 0, 0, 0, 255, 0, 0, 0]), subtrees(0xa1, &[1; 32]));
    let qualifiers = sequence(&[
        &sequence(&[&oid("1.3.6.1.5.5.7.2.1"), TEXT]),
        &sequence(&[&oid("1.3.6.1.5.5.7.2.2"), &sequence(&[&sequence(&[TEXT]), TEXT])]),
    ]);
    let any_policy = oid("2.5.29.32.0");
    let access = sequence(&[&sequence(&[&oid("1.3.6.1.5.5.7.48.1"), URI])]);
    let scope = b"\x81\x01\xff\x82\x01\xff\x83\x02\x06\x40\x84\x01\xff\x85\x01\xff";
    let mut extensions = vec![
        ("2.5.29.16", sequence(&[b"\x80\x0f20260101000000Z"])),
        ("2.5.29.19", b"\x30\x06\x01\x01\xff\x02\x01\x01".to_vec()),
        ("2.5.29.21", b"\x0a\x01\x01".to_vec()),
        ("2.5.29.24", TIME.to_vec()),
        ("2.5.29.28", sequence(&[&point, scope])),
        ("2.5.29.30", sequence(&[&permitted])),
        ("2.5.29.30", sequence(&[&excluded])),
        ("2.5.29.30", sequence(&[&permitted, &excluded])),
        (
            "2.5.29.31",
            sequence(&[&sequence(&[&point, b"\x81\x02\x06\x40", &tagged(0xa2, &[URI])])]),
        ),
        (
            "2.5.29.32",
            sequence(&[&sequence(&[&any_policy]), &sequence(&[&any_policy, &qualifiers])]),
        ),
        ("2.5.29.33", sequence(&[&sequence(&[&any_policy, &any_policy])])),
        ("2.5.29.35", sequence(&[b"\x80\x01a", &tagged(0xa1, &[URI]), b"\x82\x01\x2a"])),
        ("2.5.29.36", sequence(&[b"\x80\x01\x01\x81\x01\x02"])),
        ("1.3.6.1.5.5.7.1.1", access.clone()),
        ("1.3.6.1.5.5.7.1.11", access),
        ("1.3.6.1.5.5.7.1.24", sequence(&[NUMBER])),
        ("1.3.6.1.5.5.7.48.1.5", vec![5, 0]),
        ("1.3.6.1.4.1.11129.2.4.3", vec![5, 0]),
        ("1.3.6.1.4.1.311.20.2", b"\x1e\x02\0a".to_vec()),
        ("1.3.6.1.4.1.311.21.7", sequence(&[&any_policy, NUMBER])),
        ("1.3.6.1.4.1.311.21.10", sequence(&[&sequence(&[&oid("1.3.6.1.5.5.7.3.1")])])),
        ("2.16.840.1.113730.1.1", b"\x03\x02\x02\x04".to_vec()),
        ("2.16.840.1.113730.1.13", TEXT.to_vec()),
    ];
    let with_names = ["2.5.29.7", "2.5.29.17", "2.5.29.18", "2.5.29.29", "1.3.6.1.4.1.311.25.2"];
    extensions.extend(with_names.map(|id| (id, general_names())));
    extensions
}

/// The signed parts of certificates, each with one extension.
pub(super) fn certificates() -> Vec<Vec<u8>> {
    let ed25519 = sequence(&[&oid("1.3.101.112")]);
    let certificate = |(id, value): (&str, Vec<u8>)| {
        let extension = sequence(&[&oid(id), &octets(&value)]);
        sequence(&[
            b"\xa0\x03\x02\x01\x02",
            NUMBER,
            &ed25519,
            &name(),
            &sequence(&[TIME, TIME]),
            &name(),
            &sequence(&[&ed25519, &tagged(0x03, &[&[0], &[7; 32]])]),
            &tagged(0xa3, &[&sequence(&[&extension])]),
        ])
    };
    extensions().into_iter().map(certificate).collect()
}

fn sha256() -> Vec<u8> {
    sequence(&[&oid("2.16.840.1.101.3.4.2.1")])
}

/// The signed attributes of an Authenticode signature.
pub(super) fn authenticode_attributes() -> Vec<u8> {
    let program = sequence(&[b"\xa0\x04\x80\x02\0a", b"\xa1\x05\x80\x03a:b"]);
    let attributes = [
        ("1.2.840.113549.1.9.3", oid(AUTHENTICODE)),
        ("1.2.840.113549.1.9.4", octets(&[7; 32])),
        ("1.2.840.113549.1.9.5", TIME.to_vec()),
        ("1.2.840.113549.1.9.15", sequence(&[&sha256()])),
        ("1.2.840.113549.1.9.16.2.47", sequence(&[])),
        ("1.2.840.113549.1.9.52", sequence(&[&sha256()])),
        ("1.3.6.1.4.1.311.2.1.11", sequence(&[&oid("1.3.6.1.4.1.311.2.1.21")])),
        ("1.3.6.1.4.1.311.2.1.12", program),
        ("1.2.3", TEXT.to_vec()),
    ];
    let attributes = attributes.map(|(id, value)| sequence(&[&oid(id), &element(0x31, &value)]));
    element(0x31, &attributes.concat())
}

/// An Authenticode signature, as far as it is read.
pub(super) fn authenticode_signature() -> Vec<u8> {
    let content_info = |id, content: &[u8]| sequence(&[&oid(id), &element(0xa0, content)]);
    let content = sequence(&[&sequence(&[]), &sequence(&[&sha256(), &octets(&[7; 32])])]);
    let signed_data = sequence(&[NUMBER, b"\x31\0", &content_info(AUTHENTICODE, &content)]);
    content_info("1.2.840.113549.1.7.2", &signed_data)
}
