//! Writes DER from its fields, also in forms that no library would write.

use strongroom_pki::ObjectIdentifier;

pub(crate) fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len()).expect("a certificate").to_be_bytes();
    // Four bytes of length if one does not do: BER, and DER if they are needed.
    let length = match length {
        [0, 0, 0, short @ ..=0x7f] => vec![short],
        [0, 0, 0, one] => vec![0x81, one],
        [0, 0, high, low] => vec![0x82, high, low],
        [a, b, c, d] => vec![0x84, a, b, c, d],
    };
    [&[tag][..], &length, content].concat()
}

pub(crate) fn sequence(fields: &[Vec<u8>]) -> Vec<u8> {
    element(0x30, &fields.concat())
}

pub(crate) fn integer(content: &[u8]) -> Vec<u8> {
    element(0x02, content)
}

pub(crate) fn octets(content: &[u8]) -> Vec<u8> {
    element(0x04, content)
}

pub(crate) fn identifier(dotted: &str) -> Vec<u8> {
    element(0x06, ObjectIdentifier::new(dotted).expect("an object identifier").as_bytes())
}

pub(crate) fn pkcs8(algorithm: &[Vec<u8>], key: &[u8]) -> Vec<u8> {
    sequence(&[integer(&[0]), sequence(algorithm), octets(key)])
}
