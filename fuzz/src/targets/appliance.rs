//! What an owner reads to verify an appliance: a server's evidence, and an image file.

use std::io;

use strongroom_owner::verifier::{fuzzing, verify};
use strongroom_pki::{ecdsa_from_der, p256_point};
use strongroom_seal_providers::tpm::AttestationEvidence;

use crate::certificates::{ca, public_key};
use crate::fixed;
use crate::input::{Fields, long, short};

/// The first byte of an input for [`signed_quote`].
const SIGNED_QUOTE: u8 = 5;
const COORDINATE_BYTES: usize = 32;
/// The signature scheme and the hash, with which a TPMT_SIGNATURE begins.
const SIGNATURE_HEADER_BYTES: usize = 4;

/// The first byte chooses the part of the recorded evidence that the rest replaces. Without a new signature, no changed
/// key or quote gets as far as the activation.
pub(super) fn evidence(data: &[u8]) -> bool {
    let Some((choice, bytes)) = data.split_first() else { return false };
    if *choice == SIGNED_QUOTE {
        return signed_quote(Fields(bytes));
    }
    let (recorded, mut evidence) = (fuzzing::recorded_evidence(), fuzzing::recorded_evidence());
    match choice % 5 {
        0 => evidence.endorsement_key = bytes.into(),
        1 => evidence.attestation_key = bytes.into(),
        2 => evidence.signature = bytes.into(),
        3 => evidence.quote = bytes.into(),
        _ => return fuzzing::is_quote(bytes),
    }
    let is_challenged = is_challenged(&evidence, bytes);
    if is_challenged {
        assert_eq!(evidence.quote, recorded.quote);
        assert_eq!(evidence.endorsement_key, recorded.endorsement_key);
        assert_eq!(evidence.attestation_key, recorded.attestation_key);
    }
    is_challenged
}

/// The numbers of PCRs to extend, and a quote. A key in software that claims a TPM's attributes signs it, as any server
/// can do. Only a quote of the image's measurements gets as far as the activation.
fn signed_quote(mut fields: Fields<'_>) -> bool {
    let mut evidence = with_extended_pcrs(fields.short());
    evidence.quote = fields.rest().into();
    let point = p256_point(&public_key(fixed::CA)).expect("a P-256 key");
    let point = sized_halves(&point[1..]);
    evidence.attestation_key.splice(evidence.attestation_key.len() - point.len().., point);
    let signature = ecdsa_from_der(&ca().sign(&evidence.quote), COORDINATE_BYTES);
    let signature = sized_halves(&signature.expect("a signature"));
    evidence.signature.splice(SIGNATURE_HEADER_BYTES.., signature);
    let is_challenged = is_challenged(&evidence, &[]);
    let measured = fuzzing::recorded_evidence().pcrs;
    assert!(!is_challenged || evidence.quote.ends_with(&measured.digest()));
    is_challenged
}

fn with_extended_pcrs(numbers: &[u8]) -> AttestationEvidence {
    let mut evidence = fuzzing::recorded_evidence();
    for number in numbers {
        evidence.pcrs.extend((*number).into(), &[1; 32]);
    }
    evidence
}

/// A point or a signature as two TPM2Bs.
fn sized_halves(pair: &[u8]) -> Vec<u8> {
    pair.chunks(COORDINATE_BYTES).flat_map(long).collect()
}

/// Whether the evidence passes every check before the activation.
fn is_challenged(evidence: &AttestationEvidence, response: &[u8]) -> bool {
    let mut is_challenged = false;
    let result = fuzzing::with_expected(|expected| {
        verify(evidence, &expected, |_| {
            is_challenged = true;
            io::Result::Ok(response.into())
        })
    });
    assert!(result.is_err(), "only the TPM knows the response");
    is_challenged
}

pub(super) fn evidence_seeds() -> Vec<Vec<u8>> {
    let it = fuzzing::recorded_evidence();
    let parts = [&it.endorsement_key, &it.attestation_key, &it.signature, &it.quote, &it.quote];
    let replaced = (0..).zip(parts).map(|(choice, part)| [&[choice], &part[..]].concat());
    let signed = |pcrs: &[u8], quote: &[u8]| [&[SIGNED_QUOTE], &short(pcrs)[..], quote].concat();
    let genuine = signed(&[], &it.quote);
    assert!(evidence(&genuine));
    let other_boots = [&[2][..], &[4], &[9, 12], &[15]].map(|pcrs| {
        let digest = with_extended_pcrs(pcrs).pcrs.digest();
        signed(pcrs, &[&it.quote[..it.quote.len() - digest.len()], &digest].concat())
    });
    let flipped = |offset: usize| {
        let mut quote = it.quote.clone();
        quote[offset] ^= 1;
        signed(&[], &quote)
    };
    let qualifying_data = fuzzing::with_expected(|expected| expected.qualifying_data);
    let selected_bank = b"\0\0\0\x01\0\x0b\x03";
    let refused = [
        flipped(0),
        flipped(offset_of(&qualifying_data, &it.quote)),
        flipped(offset_of(selected_bank, &it.quote)),
        flipped(it.quote.len() - 1),
        signed(&[], &[&it.quote[..], &[0]].concat()),
    ];
    replaced.chain([genuine]).chain(other_boots).chain(refused).collect()
}

/// A disk, or the kernel image that is in one.
pub(super) fn image(data: &[u8]) -> bool {
    fuzzing::is_image(data)
}

pub(super) fn image_seeds() -> Vec<Vec<u8>> {
    let disk = fuzzing::DISK;
    let mut without_boot_file = disk.to_vec();
    without_boot_file[offset_of(b"BOOTX64 EFI", disk)] = b'X';
    let (truncated, qcow2) = (&disk[..disk.len() / 2], b"QFI\xfb\0\0\0\x03");
    vec![disk.into(), fuzzing::kernel_image(), without_boot_file, truncated.into(), qcow2.into()]
}

fn offset_of(part: &[u8], sample: &[u8]) -> usize {
    sample.windows(part.len()).position(|it| it == part).expect("a part of the sample")
}
