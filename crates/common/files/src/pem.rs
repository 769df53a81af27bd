//! Binary content in a file: PEM, bare Base64, or DER.
//!
//! As in `openssl`, lines may have any length, and text or blocks of other kinds may stand around a block. PEM may
//! be inside a JSON string, or in Base64 once more, and certificates may be in a PKCS#7 bundle.

use base64::Engine as _;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use der::{Reader as _, SliceReader};
use zeroize::Zeroizing;

use crate::structure::{DerKind, bundled_certificates};
use crate::{ParseError, text};

/// Content that may be a key.
pub type Bytes = Zeroizing<Vec<u8>>;

const CERTIFICATE: &[&str] = &["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"];
const BUNDLE: &[&str] = &["PKCS7", "PKCS #7 SIGNED DATA", "CMS", "CERTIFICATE CHAIN"];
const DASHES: &str = "-----";

/// DER as strict PEM (RFC 7468), under a label such as `CERTIFICATE`. No DER gives no text.
#[must_use]
pub fn encode(label: &str, der: &[u8]) -> String {
    let text = (!der.is_empty())
        .then(|| pem_rfc7468::encode_string(label, pem_rfc7468::LineEnding::LF, der).ok());
    text.flatten().unwrap_or_default()
}

/// The file's only certificate, as DER.
///
/// # Errors
/// The file has none, or several.
pub fn certificate(file: &[u8]) -> Result<Vec<u8>, ParseError> {
    one(file, CERTIFICATE).map(|der| without_trust_settings(&der))
}

/// The file's certificates in order, as DER.
///
/// # Errors
/// The file has none, or more than `max`.
pub fn certificates(file: &[u8], max: usize) -> Result<Vec<Vec<u8>>, ParseError> {
    let found = all(file, CERTIFICATE)?;
    if found.len() > max {
        return Err(ParseError(format!("it has more than {max} certificates")));
    }
    Ok(found.iter().map(|der| without_trust_settings(der)).collect())
}

/// The file's certificates and nothing else, as strict PEM: the form to store, or to send to an HSM.
///
/// # Errors
/// The file has no certificate.
pub fn strict_certificates(file: &[u8]) -> Result<String, ParseError> {
    Ok(certificates(file, usize::MAX)?.iter().map(|der| encode("CERTIFICATE", der)).collect())
}

/// The DER of the file's only block with one of these labels. A file without PEM has no label to check.
///
/// # Errors
/// The file has none, or several.
pub fn one(file: &[u8], labels: &[&str]) -> Result<Bytes, ParseError> {
    let [only] = <[Bytes; 1]>::try_from(all(file, labels)?).map_err(|found| {
        ParseError(format!("it has {} {}s, and must have exactly one", found.len(), kind(labels)))
    })?;
    Ok(only)
}

/// One PEM block or DER sequence of a file.
pub struct FilePart {
    /// Empty for Base64 and DER.
    pub label: String,
    /// The header `DEK-Info` of OpenSSL's traditional encryption: the cipher's name, a comma, and the IV.
    pub dek_info: Option<String>,
    /// The decoded bytes, still encrypted if they were.
    pub content: Bytes,
}

/// Everything in a file of unknown content.
///
/// # Errors
/// The file has a damaged block.
pub fn parts(file: &[u8]) -> Result<Vec<FilePart>, ParseError> {
    let text = text::decode_lossy(file);
    let bare = || base64(&text).map(|bytes| sequences(&bytes).unwrap_or_else(|| vec![bytes]));
    if let Some(found) = sequences(file).or_else(bare) {
        return Ok(found
            .into_iter()
            .filter(|content| content.starts_with(&[0x30]))
            .map(|content| FilePart { label: String::new(), dek_info: None, content })
            .collect());
    }
    blocks(&text)?.iter().map(PemBlock::part).collect()
}

/// A signature, a wrapped key or a share: decoded if the file is Base64 or one PEM block, else as it is.
/// Such values look random, so they do not pass for Base64 by chance. Do not use this for data.
///
/// # Errors
/// The file has a damaged PEM block.
pub fn binary(file: &[u8]) -> Result<Bytes, ParseError> {
    let text = text::decode_lossy(file);
    match blocks(&text)?.as_slice() {
        [block] => block.content(),
        _ => Ok(base64(&text).unwrap_or_else(|| file.to_vec().into())),
    }
}

/// Decodes Base64 with any white space in it, with or without padding.
#[must_use]
pub fn base64(text: &str) -> Option<Bytes> {
    const ENGINE: GeneralPurpose = GeneralPurpose::new(
        &base64::alphabet::STANDARD,
        GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
    );
    let mut digits = Zeroizing::new(String::with_capacity(text.len()));
    digits.extend(text.split_whitespace());
    let mut bytes = Bytes::default();
    ENGINE.decode_vec(&*digits, &mut bytes).ok().map(|()| bytes)
}

/// The wanted content of a file. A label may be missing or wrong, so the structure counts too: Microsoft's CA labels its
/// PKCS#7 bundles CERTIFICATE.
fn all(file: &[u8], labels: &[&str]) -> Result<Vec<Bytes>, ParseError> {
    let wanted = match labels.first().copied() {
        Some("CERTIFICATE") => DerKind::Certificate,
        Some("CERTIFICATE REQUEST") => DerKind::Request,
        _ => return decode_all(file, labels),
    };
    let mut found = Vec::new();
    for der in decode_all(file, labels)? {
        match DerKind::of(&der).filter(|it| *it != wanted) {
            None => found.push(der),
            Some(bundle @ DerKind::Pkcs7) if wanted == DerKind::Certificate => {
                let chain =
                    bundled_certificates(&der).ok_or_else(|| bundle.mismatch(&kind(labels)))?;
                found.extend(chain.into_iter().map(|it| it.to_vec().into()));
            }
            Some(other) => return Err(other.mismatch(&kind(labels))),
        }
    }
    Ok(found)
}

fn decode_all(file: &[u8], labels: &[&str]) -> Result<Vec<Bytes>, ParseError> {
    let text = text::decode_lossy(file);
    // Kubernetes and some appliances' APIs put a whole PEM file into Base64.
    let decoded = base64(&text);
    let file = decoded.as_ref().map_or(file, |it| it);
    let structure = DerKind::of(file);
    // DER first: a certificate may quote PEM in a name or an extension.
    if let Some(found) = sequences(file).filter(|_| structure != Some(DerKind::Pkcs12)) {
        return Ok(found);
    }
    if let Some(other) = structure {
        return Err(other.mismatch(&kind(labels)));
    }
    let text = if decoded.is_some() { text::decode_lossy(file) } else { text };
    let blocks = blocks(&text)?;
    let none = || ParseError(format!("it has no {} in PEM, Base64 or DER form", kind(labels)));
    let first = blocks.first().ok_or_else(none)?;
    let with = |labels: &[&str]| {
        blocks
            .iter()
            .filter(|block| labels.contains(&block.label))
            .map(PemBlock::content)
            .collect::<Result<Vec<_>, _>>()
    };
    let mut found = with(labels)?;
    if found.is_empty() && labels == CERTIFICATE {
        found = with(BUNDLE)?;
    }
    if found.is_empty() {
        return Err(ParseError(format!("it has a {} block, and no {}", first.label, kind(labels))));
    }
    Ok(found)
}

fn kind(labels: &[&str]) -> String {
    labels.first().unwrap_or(&"block").to_lowercase()
}

struct PemBlock<'a> {
    label: &'a str,
    body: &'a str,
}

impl PemBlock<'_> {
    fn content(&self) -> Result<Bytes, ParseError> {
        if self.label.starts_with("ENCRYPTED") || self.body.contains("Proc-Type:") {
            let cure = "it is encrypted with a passphrase: decrypt it with `openssl pkey -in FILE`";
            return Err(ParseError(cure.into()));
        }
        self.decode(&without_json_escapes(self.body))
    }

    /// Headers (RFC 1421) are read by words, so that lost line ends and indentation do no harm.
    fn part(&self) -> Result<FilePart, ParseError> {
        let (mut body, mut dek_info) = (self.body.trim_start(), None);
        while let Some((name, rest)) = body.split_once(':')
            && ["Proc-Type", "DEK-Info"].contains(&name)
        {
            let (value, rest) =
                rest.trim_start().split_once(char::is_whitespace).unwrap_or_default();
            if name == "DEK-Info" {
                dek_info = Some(value.to_owned());
            }
            body = rest.trim_start();
        }
        Ok(FilePart { label: self.label.to_owned(), dek_info, content: self.decode(body)? })
    }

    fn decode(&self, body: &str) -> Result<Bytes, ParseError> {
        let damaged =
            || ParseError(format!("its {} block is not Base64: copy it again", self.label));
        base64(body).filter(|bytes| !bytes.is_empty()).ok_or_else(damaged)
    }
}

/// Besides line ends, PHP escapes `/`, .NET `+` and Gson `=`. An unknown escape stays, and is no Base64.
fn without_json_escapes(body: &str) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(body.len()));
    let mut parts = body.split('\\');
    text.extend(parts.next());
    for part in parts {
        let code = || u8::from_str_radix(part.get(1..5)?, 16).ok().filter(u8::is_ascii);
        let (character, length) = match part.bytes().next() {
            Some(b'n' | b'r' | b't') => (b' ', 1),
            Some(b'/') => (b'/', 1),
            Some(b'u') => code().map_or((b'\\', 0), |code| (code, 5)),
            _ => (b'\\', 0),
        };
        text.push(character.into());
        text.push_str(&part[length..]);
    }
    text
}

fn blocks(mut text: &str) -> Result<Vec<PemBlock<'_>>, ParseError> {
    // Errors show the label, so a damaged line must not pass the key behind it for one.
    let is_label = |label: &str| {
        label.len() <= 40
            && label.bytes().all(|b| matches!(b, b'A'..=b'Z' | b'0'..=b'9' | b' ' | b'-' | b'#'))
    };
    let mut blocks = Vec::new();
    while let Some((before, rest)) = text.split_once("-----BEGIN ") {
        text = rest;
        let is_comment = before.rsplit('\n').next().is_some_and(|line| line.starts_with('#'));
        let Some((label, rest)) = rest.split_once(DASHES) else { break };
        if is_comment || !is_label(label) {
            continue;
        }
        let (body, rest) =
            rest.split_once(&format!("-----END {label}{DASHES}")).ok_or_else(|| {
                ParseError(format!("its {label} block has no END line: copy the whole file again"))
            })?;
        blocks.push(PemBlock { label, body });
        text = rest;
    }
    Ok(blocks)
}

/// The DER sequences that make up `bytes`. A line end may follow them.
fn sequences(mut bytes: &[u8]) -> Option<Vec<Bytes>> {
    let mut found = Vec::new();
    while let Some(sequence) = first_sequence(bytes) {
        found.push(sequence.to_vec().into());
        bytes = &bytes[sequence.len()..];
    }
    (!found.is_empty() && bytes.trim_ascii().is_empty()).then_some(found)
}

fn first_sequence(bytes: &[u8]) -> Option<&[u8]> {
    SliceReader::new(bytes).ok()?.tlv_bytes().ok().filter(|element| element.starts_with(&[0x30]))
}

/// `openssl x509 -trustout` appends its settings to the certificate.
fn without_trust_settings(der: &[u8]) -> Vec<u8> {
    first_sequence(der).unwrap_or(der).to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: &str = "-----BEGIN CERTIFICATE-----\nAQID\n-----END CERTIFICATE-----\n";

    #[test]
    fn a_chain_has_its_certificates_and_nothing_around_them() {
        let key = BLOCK.replace("CERTIFICATE", "PRIVATE KEY");
        let old: String = BLOCK.lines().map(|line| format!("# {line}\n")).collect();
        let file = format!("words\n{old}{BLOCK}{key}\u{feff}{BLOCK}more");
        assert_eq!(strict_certificates(file.as_bytes()), Ok(BLOCK.repeat(2)));
        assert!(certificates(file.as_bytes(), 1).is_err());
    }

    #[test]
    fn json_escapes_are_decoded() {
        let read = |body| certificate(BLOCK.replace("AQID", body).as_bytes());
        assert_eq!(read(r"\u002B\/\r\n8\u003d"), Ok(vec![0xfb, 0xff]));
        for damaged in [r"AQ\ID", r"AQID\u00", r"AQID\u000é", r"AQI\u0144"] {
            assert!(read(damaged).is_err(), "{damaged}");
        }
    }

    #[test]
    fn traditional_encryption_headers_are_read_with_any_line_ends() {
        let headers = "Proc-Type: 4,ENCRYPTED\nDEK-Info: DES-CBC,0011\n\nAQID";
        for line_end in ["\n", "\r\n", "\n    ", " "] {
            let file = BLOCK.replace("AQID", headers).replace('\n', line_end);
            let part = parts(file.as_bytes()).unwrap().remove(0);
            assert_eq!(part.dek_info.as_deref(), Some("DES-CBC,0011"));
            assert_eq!(*part.content, [1, 2, 3]);
        }
    }

    #[test]
    fn a_refusal_names_the_cause_and_not_the_content() {
        for (file, cause) in [
            (String::new(), "no certificate in PEM"),
            ("AQID".to_owned(), "no certificate in PEM"),
            (BLOCK.repeat(2), "2 certificates"),
            (BLOCK.replace("CERTIFICATE", "PRIVATE KEY"), "PRIVATE KEY block"),
            (BLOCK.replace("-----END CERTIFICATE-----", ""), "no END line"),
            (BLOCK.replacen("-----\n", "\n", 1), "no certificate in PEM"),
            (BLOCK.replace("AQID", "AQID?"), "not Base64"),
        ] {
            let error = certificate(file.as_bytes()).unwrap_err().0;
            assert!(error.contains(cause) && !error.contains("AQID"), "{file}: {error}");
        }
    }
}
