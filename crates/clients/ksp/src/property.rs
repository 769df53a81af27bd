//! Properties of providers and keys (ncrypt.h, NCRYPT_…_PROPERTY).
//!
//! A number is four bytes, little-endian; a text is UTF-16 with a zero at its end.

use strongroom_client::pkcs11::{CKA_DECRYPT, CKA_DERIVE, CKA_EXTRACTABLE, CKA_SIGN};

use crate::algorithm::SupportedLengths;
use crate::hsm::lock;
use crate::key::{Key, KeyPair, KeySettings, NAME_CHARS_MAX};
use crate::provider::Provider;
use crate::status::{Result, Status};

/// NCRYPT_ALLOW_DECRYPT_FLAG.
pub(crate) const ALLOW_DECRYPT: u32 = 1;
/// NCRYPT_ALLOW_SIGNING_FLAG.
pub(crate) const ALLOW_SIGNING: u32 = 2;
/// NCRYPT_ALLOW_KEY_AGREEMENT_FLAG.
pub(crate) const ALLOW_AGREEMENT: u32 = 4;
/// NCRYPT_ALLOW_ALL_USAGES: every use that the algorithm has.
const ALLOW_ALL: u32 = 0x00ff_ffff;
/// NCRYPT_ALLOW_EXPORT_FLAG: another key may wrap it. In plaintext it never leaves.
const ALLOW_EXPORT: u32 = 1;
/// NCRYPT_MACHINE_KEY_FLAG: keys belong to the HSM's user, not to a Windows user.
const MACHINE_KEY: u32 = 0x20;
/// NCRYPT_IMPL_SOFTWARE_FLAG.
const SOFTWARE: u32 = 2;

/// NCryptGetProperty on a provider: `Name`, `Version`, `Impl Type` (software), `Max Name Length`,
/// `Security Descr Support` and `Use Context`.
///
/// # Errors
/// NTE_NOT_SUPPORTED for a property that it doesn't have.
pub(crate) fn of_provider(provider: &Provider, property: &str) -> Result<Vec<u8>> {
    match property {
        "Name" => Ok(text(provider.name)),
        "Version" => Ok(number(version())),
        "Impl Type" => Ok(number(SOFTWARE)),
        "Max Name Length" => Ok(number(NAME_CHARS_MAX as u32)),
        "Security Descr Support" => Ok(number(0)),
        "Use Context" => Ok(text(&lock(&provider.use_context))),
        _ => Err(Status::NOT_SUPPORTED),
    }
}

/// NCryptSetProperty on a provider.
///
/// # Errors
/// NTE_BAD_DATA for an invalid value, NTE_NOT_SUPPORTED for a property that can't be set.
pub(crate) fn set_of_provider(provider: &Provider, property: &str, value: &[u8]) -> Result {
    match property {
        "Use Context" => {
            let units = value.as_chunks().0.iter().copied().map(u16::from_le_bytes);
            let units: Vec<u16> = units.take_while(|unit| *unit != 0).collect();
            let context = String::from_utf16(&units).map_err(|_| Status::BAD_DATA)?;
            *lock(&provider.use_context) = context;
            Ok(())
        }
        _ => Err(Status::NOT_SUPPORTED),
    }
}

/// NCryptGetProperty on a key: `Name`, `Unique Name`, `Algorithm Name`, `Algorithm Group`, `Length`, `Lengths`,
/// `Block Length`, `Key Usage`, `Key Type`, `Export Policy` and `Security Descr`.
///
/// # Errors
/// NTE_NOT_SUPPORTED for a property that it doesn't have.
pub(crate) fn of_key(key: &Key, property: &str) -> Result<Vec<u8>> {
    let made = key.made().ok();
    let drafted = |value: fn(&KeySettings) -> u32| key.draft(|draft| Ok(value(draft)));
    let (algorithm, name) = match &made {
        Some(pair) => (pair.algorithm, pair.name.clone()),
        None => key.draft(|draft| Ok((draft.algorithm, draft.name.clone())))?,
    };
    Ok(match property {
        "Name" | "Unique Name" => text(&name.ok_or(Status::NOT_SUPPORTED)?),
        "Algorithm Name" => text(algorithm.name),
        "Algorithm Group" => text(algorithm.group),
        "Lengths" => {
            let SupportedLengths { min, max, step, default } = algorithm.lengths;
            [min, max, step, default].into_iter().flat_map(u32::to_le_bytes).collect()
        }
        "Length" => number(match &made {
            Some(pair) => pair.public.bits(algorithm),
            None => drafted(|draft| draft.bits)?,
        }),
        "Block Length" => number(match &made {
            Some(pair) => pair.public.size() as u32,
            None => drafted(|draft| draft.bits.div_ceil(8))?,
        }),
        "Key Usage" => number(match &made {
            Some(pair) => usage(key, pair)?,
            None => drafted(|draft| draft.usage)?,
        }),
        "Export Policy" => number(match &made {
            Some(pair) => {
                let [extractable] = key.hsm().attributes(pair.private()?, [CKA_EXTRACTABLE])?;
                if extractable == [1] { ALLOW_EXPORT } else { 0 }
            }
            None => drafted(|draft| if draft.extractable { ALLOW_EXPORT } else { 0 })?,
        }),
        "Key Type" => number(MACHINE_KEY),
        "Security Descr" => security_descriptor(),
        _ => return Err(Status::NOT_SUPPORTED),
    })
}

fn usage(key: &Key, pair: &KeyPair) -> Result<u32> {
    let kinds = [CKA_SIGN, CKA_DECRYPT, CKA_DERIVE];
    let [signs, decrypts, derives] = key.hsm().attributes(pair.private()?, kinds)?;
    let flag = |value: &[u8], flag| if value == [1] { flag } else { 0 };
    Ok(flag(&signs, ALLOW_SIGNING)
        | flag(&decrypts, ALLOW_DECRYPT)
        | flag(&derives, ALLOW_AGREEMENT))
}

/// NCryptSetProperty on a key that is not made yet.
///
/// # Errors
/// NTE_BAD_KEY_STATE on one that is, NTE_BAD_DATA for a value that it can't have, NTE_NOT_SUPPORTED for a
/// property that can't be set.
pub(crate) fn set_of_key(key: &Key, property: &str, value: &[u8]) -> Result {
    let number = || value.try_into().map(u32::from_le_bytes).map_err(|_| Status::BAD_DATA);
    let known = |good: bool| if good { Ok(()) } else { Err(Status::BAD_DATA) };
    match property {
        "Length" => key.draft(|draft| {
            known(draft.algorithm.lengths.contain(number()?))?;
            draft.bits = number()?;
            Ok(())
        }),
        "Key Usage" => key.draft(|draft| {
            let possible = draft.algorithm.usages;
            let usage = if number()? == ALLOW_ALL { possible } else { number()? };
            known(usage != 0 && usage & !possible == 0)?;
            draft.usage = usage;
            Ok(())
        }),
        "Export Policy" => key.draft(|draft| {
            known(number()? & !ALLOW_EXPORT == 0)?;
            draft.extractable = number()? == ALLOW_EXPORT;
            Ok(())
        }),
        _ => Err(Status::NOT_SUPPORTED),
    }
}

/// A self-relative SECURITY_DESCRIPTOR: owner and group are SYSTEM, who has full access, as administrators have. It has
/// no effect: the HSM decides who may use a key.
fn security_descriptor() -> Vec<u8> {
    const SYSTEM: &[u8] = &[1, 1, 0, 0, 0, 0, 0, 5, 18, 0, 0, 0];
    const ADMINISTRATORS: &[u8] = &[1, 2, 0, 0, 0, 0, 0, 5, 32, 0, 0, 0, 0x20, 2, 0, 0];
    // Revision 1, SE_DACL_PRESENT and SE_SELF_RELATIVE, then where owner, group, SACL and DACL are.
    const HEAD: &[u8] = &[1, 0, 4, 0x80, 72, 0, 0, 0, 84, 0, 0, 0, 0, 0, 0, 0, 20, 0, 0, 0];
    // An ACL of 52 bytes with two entries: ACCESS_ALLOWED, its size, GENERIC_ALL, and the trustee.
    const LIST: &[u8] = &[2, 0, 52, 0, 2, 0, 0, 0];
    const ALLOWED: fn(u8) -> [u8; 8] = |size| [0, 0, size, 0, 0, 0, 0, 0x10];
    let entries = [&ALLOWED(20)[..], SYSTEM, &ALLOWED(24), ADMINISTRATORS].concat();
    [HEAD, LIST, &entries, SYSTEM, SYSTEM].concat()
}

/// Major in the upper half, minor in the lower.
fn version() -> u32 {
    let part = |text: &str| text.parse::<u32>().unwrap_or_default();
    part(env!("CARGO_PKG_VERSION_MAJOR")) << 16 | part(env!("CARGO_PKG_VERSION_MINOR"))
}

fn number(value: u32) -> Vec<u8> {
    value.to_le_bytes().to_vec()
}

fn text(text: &str) -> Vec<u8> {
    text.encode_utf16().chain([0]).flat_map(u16::to_le_bytes).collect()
}
