//! `wrapKey` and `unWrapKey`.
//!
//! A file of a wrapped key begins with a header, which says what the key is: sixteen bytes of magic, class and type as
//! 4 bytes each, big-endian. With -noheader it has none, and options give class and type.

use std::path::Path;

use cryptoki_sys::*;
use strongroom_crypto::Hash;
use strongroom_wire::message::{GcmParameter, Mechanism, Parameter};
use strongroom_wire::vendor::{
    CKM_CLOUDHSM_AES_GCM, CKM_CLOUDHSM_AES_KEY_WRAP_NO_PAD, CKM_CLOUDHSM_AES_KEY_WRAP_PKCS5_PAD,
    CKM_CLOUDHSM_AES_KEY_WRAP_ZERO_PAD,
};

use super::{KeyMgmtUtil, Options, files, generate};
use crate::attributes::{KeyKind, class_and_type};
use crate::commands::files::binary;
use crate::commands::wrapping::{plain, rsa_aes, rsa_oaep};
use crate::error::{Result, bail, usage};

const MAGIC: &[u8; 16] = b"STRONGROOM-WRAP1";

/// The mechanism of `-m` and `-t`.
fn mechanism(options: &Options<'_>) -> Result<Mechanism> {
    let hash = match options.value("-t").unwrap_or("3") {
        "2" => Hash::Sha1,
        "3" => Hash::Sha256,
        "4" => Hash::Sha384,
        "5" => Hash::Sha512,
        "6" => Hash::Sha224,
        other => bail!("Unknown hash function -t {other}: expected 2 to 6"),
    };
    Ok(match options.value("-m").unwrap_or("4") {
        "4" => plain(CKM_CLOUDHSM_AES_KEY_WRAP_PKCS5_PAD),
        "5" => plain(CKM_CLOUDHSM_AES_KEY_WRAP_NO_PAD),
        "6" => plain(CKM_CLOUDHSM_AES_KEY_WRAP_ZERO_PAD),
        "7" => rsa_aes(hash, hash)?,
        "8" => rsa_oaep(hash, hash)?,
        "11" => {
            let gcm = GcmParameter { iv: Vec::new(), aad: Vec::new(), tag_bits: 128 };
            Mechanism { kind: CKM_CLOUDHSM_AES_GCM, parameter: Some(Parameter::Gcm(gcm)) }
        }
        "12" => plain(CKM_RSA_PKCS),
        other => bail!("Unknown mechanism -m {other}: expected 4 to 8, 11 or 12"),
    })
}

pub(super) fn wrap(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let (key, wrapping) = (options.handle("-k")?, options.handle("-w")?);
    let (mechanism, path) = (mechanism(options)?, Path::new(options.required("-out")?));
    let mut file = Vec::new();
    if !options.has("-noheader") {
        let kinds = vec![CKA_CLASS, CKA_KEY_TYPE];
        let kind = kmu.attempt("Cfm3WrapKey", |session| session.read(key, kinds))?;
        file.extend_from_slice(MAGIC);
        for part in [kind.class(), kind.key_type()] {
            let number = part.and_then(|number| u32::try_from(number).ok()).unwrap_or(u32::MAX);
            file.extend_from_slice(&number.to_be_bytes());
        }
    }
    let wrapped = kmu.attempt("Cfm3WrapKey", |session| session.wrap(wrapping, mechanism, key))?;
    file.extend_from_slice(&wrapped.data);
    files::write(path, &file, 0o644)?;
    writeln!(kmu.out, "\n\tKey Wrapped.")?;
    let length = file.len();
    writeln!(kmu.out, "\n\tWrapped Key written to file \"{}\" length {length}", path.display())?;
    kmu.finish("Cfm3WrapKey")
}

pub(super) fn unwrap(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let wrapping = options.handle("-w")?;
    let mechanism = mechanism(options)?;
    let path = Path::new(options.required("-f")?);
    let file = binary(path)?;
    let (class, key_type, wrapped) = match (options.has("-noheader"), header(&file)) {
        (false, Some(read)) => read,
        (false, None) => bail!("{} has no header: give -noheader, -kc and -kt", path.display()),
        (true, _) => {
            let number = |name| {
                let number = options.number(name)?;
                number.ok_or_else(|| usage!("-noheader needs {name}"))
            };
            (number("-kc")?, number("-kt")?, &file[..])
        }
    };
    let kind = match (class, key_type) {
        (CKO_PRIVATE_KEY, _) => KeyKind::Private,
        (_, CKK_GENERIC_SECRET) => KeyKind::Generic,
        _ => KeyKind::Aes,
    };
    let mut attributes = generate::new_key(kind, options)?;
    if key_type == CKK_EC {
        attributes.retain(|a| !matches!(a.kind, CKA_DECRYPT | CKA_UNWRAP));
    }
    attributes.extend(class_and_type(class, key_type));
    let wrapped = wrapped.to_vec();
    let handle = kmu.step("Cfm3UnWrapKey", |session| {
        session.unwrap(wrapping, mechanism, wrapped, attributes)
    })?;
    writeln!(kmu.out, "\n\tKey Unwrapped.  Key Handle: {handle}")?;
    kmu.cluster_status()
}

/// Returns class, type and the remaining bytes.
fn header(file: &[u8]) -> Option<(u64, u64, &[u8])> {
    let rest = file.strip_prefix(&MAGIC[..])?;
    let (class, rest) = rest.split_first_chunk::<4>()?;
    let (key_type, rest) = rest.split_first_chunk::<4>()?;
    let number = |bytes: &[u8; 4]| u64::from(u32::from_be_bytes(*bytes));
    Some((number(class), number(key_type), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_read_whole_or_not_at_all() {
        let file = [&MAGIC[..], &[0, 0, 0, 4, 0, 0, 0, 31], b"wrapped"].concat();
        assert_eq!(header(&file), Some((4, 31, &b"wrapped"[..])));
        assert_eq!(header(&file[..20]), None);
        assert_eq!(header(b"wrapped without a header"), None);
    }
}
