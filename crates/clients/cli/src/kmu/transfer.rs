//! Keys that leave and enter the HSM for this host: `exSymKey`, `imSymKey`, `exportPrivateKey` and its
//! like, and `aesWrapUnwrap`.
//!
//! A key leaves under a public key that this process makes for it, and enters under one whose private half never leaves
//! the HSM: only wrapped keys travel, and the HSM decides whether a key may leave. The wrapping key that the guide asks
//! for must still be valid.

use std::path::Path;

use cryptoki_sys::*;
use strongroom_client::Call as _;
use strongroom_crypto::{Hash, Key, Params, SecretBytes, generate_rsa, mechanism};
use strongroom_files::{key, pem};
use strongroom_wire::message::{Attribute, DestroyObject};
use strongroom_wire::vendor::CKM_CLOUDHSM_AES_KEY_WRAP_NO_PAD;
use zeroize::Zeroizing;

use super::{KeyMgmtUtil, Options, files, generate};
use crate::attributes::{KeyKind, attribute, class_and_type, ulong};
use crate::commands::Session;
use crate::commands::files::{read, small};
use crate::commands::import::{public_attributes, read_public};
use crate::commands::wrapping::{plain, rsa_aes};
use crate::error::{Error, Result, bail, usage};
use crate::grammar::PublicKeyTypeClass;

/// The size of the one-time transfer keys.
const ONE_TIME_RSA_BITS: u32 = 3072;
const F4: [u8; 3] = [1, 0, 1];
/// Their wrapping parameters.
const PARAMS: Params<'static> =
    Params::RsaAes { aes_bits: 256, hash: Hash::Sha256, mgf: Hash::Sha256, label: &[] };

fn crypto_error(what: &'static str) -> impl FnOnce(strongroom_crypto::Error) -> Error {
    move |error| usage!("{what}: {error}")
}

fn rsa_aes_wrap() -> Result<&'static mechanism::Mechanism> {
    mechanism::find(CKM_RSA_AES_KEY_WRAP).ok_or_else(|| usage!("This build lacks RSA AES key wrap"))
}

impl Session {
    fn destroy(&mut self, handle: u64) -> Result<()> {
        self.destroy_object(DestroyObject { handle })
    }

    /// A key's bytes, wrapped by the HSM under a public key of this process.
    fn export_wrapped(&mut self, handle: u64) -> Result<(Key, Vec<u8>)> {
        let one_time = generate_rsa(ONE_TIME_RSA_BITS, &F4)
            .map_err(crypto_error("Cannot generate a temporary RSA key"))?;
        let public = one_time.public_key().as_ref().and_then(public_attributes);
        let (_, mut attributes) = public.ok_or(Error::UnexpectedReply("a one-time key"))?;
        attributes.push(attribute(CKA_TOKEN, vec![0]));
        attributes.push(attribute(CKA_WRAP, vec![1]));
        let wrapping = self.create(attributes)?;
        let mechanism = rsa_aes(Hash::Sha256, Hash::Sha256)?;
        let wrapped = self.wrap(wrapping, mechanism, handle);
        self.destroy(wrapping)?;
        Ok((one_time, wrapped?.data))
    }

    /// The public half, and the handle of the private one, of a pair that is in the HSM for one
    /// transfer.
    fn generate_import_pair(&mut self) -> Result<(Key, u64, u64)> {
        let public = vec![
            attribute(CKA_TOKEN, vec![0]),
            attribute(CKA_MODULUS_BITS, ulong(ONE_TIME_RSA_BITS.into())),
            attribute(CKA_PUBLIC_EXPONENT, F4.to_vec()),
        ];
        let private = vec![
            attribute(CKA_TOKEN, vec![0]),
            attribute(CKA_UNWRAP, vec![1]),
            attribute(CKA_EXTRACTABLE, vec![0]),
        ];
        let pair = self.generate_pair(CKM_RSA_X9_31_KEY_PAIR_GEN, public, private)?;
        let key = self.read(pair.public_handle, vec![CKA_PUBLIC_KEY_INFO])?;
        let spki = key.value(CKA_PUBLIC_KEY_INFO).ok_or(Error::UnexpectedReply("GetAttributes"))?;
        let public = Key::from_spki(spki)
            .map_err(crypto_error("Cannot parse the HSM's temporary RSA key"))?;
        Ok((public, pair.public_handle, pair.private_handle))
    }
}

impl KeyMgmtUtil {
    /// Fails if the command line's wrapping key is invalid.
    fn wraps(&mut self, function: &str, handle: u64, flag: u64) -> Result<()> {
        let key = self.attempt(function, |session| session.read(handle, vec![flag]))?;
        match key.value(flag) {
            Some([1]) => Ok(()),
            _ => Err(usage!(
                "Key {handle} (-w) lacks the {} attribute",
                if flag == CKA_WRAP { "wrap" } else { "unwrap" }
            )),
        }
    }

    /// Exports the key `-k`, which must have `class`; `noun` names that class in the error.
    fn export(&mut self, options: &Options<'_>, class: u64, noun: &str) -> Result<SecretBytes> {
        let (key, wrapping) = (options.handle("-k")?, options.handle("-w")?);
        let found = self.attempt("Cfm3WrapKey", |session| session.read(key, vec![CKA_CLASS]))?;
        if found.class() != Some(class) {
            bail!("Key {key} is not a {noun} key");
        }
        self.wraps("Cfm3WrapKey", wrapping, CKA_WRAP)?;
        let (one_time, wrapped) =
            self.step("Cfm3WrapKey", |session| session.export_wrapped(key))?;
        let bytes = strongroom_crypto::unwrap(&one_time, rsa_aes_wrap()?, &PARAMS, &wrapped)
            .map_err(crypto_error("Cannot unwrap the exported key"))?;
        self.step("Cfm3UnWrapHostKey", |_| Ok(()))?;
        Ok(bytes)
    }

    /// Imports a key.
    fn import(&mut self, bytes: &[u8], wrapping: u64, attributes: Vec<Attribute>) -> Result<u64> {
        self.wraps("Cfm3WrapHostKey", wrapping, CKA_UNWRAP)?;
        let (public, public_handle, private_handle) =
            self.attempt("Cfm3WrapHostKey", Session::generate_import_pair)?;
        let wrapped = strongroom_crypto::wrap(&public, rsa_aes_wrap()?, &PARAMS, bytes)
            .map_err(crypto_error("Cannot wrap the key for import"))?;
        self.step("Cfm3WrapHostKey", |_| Ok(()))?;
        self.step("Cfm3CreateUnwrapTemplate", |_| Ok(()))?;
        let mechanism = rsa_aes(Hash::Sha256, Hash::Sha256)?;
        self.step("Cfm3UnWrapKey", |session| {
            let made = session.unwrap(private_handle, mechanism, wrapped, attributes);
            for handle in [public_handle, private_handle] {
                session.destroy(handle)?;
            }
            made
        })
    }
}

pub(super) fn export_symmetric(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let path = Path::new(options.required("-out")?);
    let bytes = kmu.export(options, CKO_SECRET_KEY, "symmetric")?;
    files::write(path, bytes.as_bytes(), 0o600)?;
    writeln!(kmu.out, "\n\nSymmetric Key written to file \"{}\"\n", path.display())?;
    Ok(())
}

pub(super) fn export_private(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let path = Path::new(options.required("-out")?);
    let bytes = kmu.export(options, CKO_PRIVATE_KEY, "private")?;
    let pem = Zeroizing::new(pem::encode("PRIVATE KEY", bytes.as_bytes()));
    files::write(path, pem.as_bytes(), 0o600)?;
    writeln!(kmu.out, "\nPEM formatted private key is written to {}\n", path.display())?;
    Ok(())
}

pub(super) fn export_public(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let path = Path::new(options.required("-out")?);
    let handle = options.handle("-k")?;
    let kinds = vec![CKA_PUBLIC_KEY_INFO];
    let key = kmu.attempt("Cfm3ExportPubKey", |session| session.read(handle, kinds))?;
    let spki = key.value(CKA_PUBLIC_KEY_INFO).filter(|spki| !spki.is_empty());
    let spki = spki
        .ok_or_else(|| usage!("Key {handle} has no public key: give the handle of a key pair"))?;
    files::write(path, pem::encode("PUBLIC KEY", spki).as_bytes(), 0o644)?;
    writeln!(kmu.out, "\nPEM formatted public key is written to {}", path.display())?;
    kmu.finish("Cfm3ExportPubKey")
}

pub(super) fn import_symmetric(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let (kind, key_type, _) = generate::symmetric_type(options)?;
    let bytes = small(Path::new(options.required("-f")?))?;
    let mut attributes = generate::new_key(kind, options)?;
    attributes.extend(class_and_type(CKO_SECRET_KEY, key_type));
    let handle = kmu.import(&bytes, options.handle("-w")?, attributes)?;
    writeln!(kmu.out, "\n\tSymmetric Key Unwrapped.  Key Handle: {handle}")?;
    kmu.cluster_status()
}

pub(super) fn import_private(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let path = Path::new(options.required("-f")?);
    let pkcs8 = read(path, key::private)?;
    let key = Key::from_pkcs8(&pkcs8)
        .map_err(|_| usage!("{} has a key of an unsupported type", path.display()))?;
    let mut attributes = generate::new_key(KeyKind::Private, options)?;
    let key_type = key.kind().key_type();
    if key_type != CKK_RSA {
        attributes.retain(|a| !matches!(a.kind, CKA_DECRYPT | CKA_UNWRAP));
    }
    attributes.extend(class_and_type(CKO_PRIVATE_KEY, key_type));
    writeln!(kmu.out, "BER encoded key length is {}", pkcs8.len())?;
    let handle = kmu.import(&pkcs8, options.handle("-w")?, attributes)?;
    writeln!(kmu.out, "\n\tPrivate Key Unwrapped.  Key Handle: {handle}")?;
    kmu.cluster_status()
}

pub(super) fn import_public(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let path = Path::new(options.required("-f")?);
    let (found, material) = read_public(path)?;
    let mut attributes = generate::new_key(KeyKind::Public, options)?;
    if found != PublicKeyTypeClass::RsaPublic {
        attributes.retain(|a| !matches!(a.kind, CKA_ENCRYPT | CKA_WRAP));
    }
    attributes.extend(material);
    let handle = kmu.step("Cfm3CreatePublicKey", |session| session.create(attributes))?;
    writeln!(kmu.out, "\n\tPublic Key Handle: {handle}")?;
    kmu.cluster_status()
}

/// AES key wrap works only on keys, so the file's bytes pass through a generic secret of this session, in both
/// directions.
pub(super) fn aes_wrap_unwrap(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let wrapping = options.handle("-w")?;
    let path = options.required("-f")?;
    let wraps = match options.required("-m")? {
        "1" => true,
        "0" => false,
        other => bail!("Invalid -m {other}: expected 1 (wrap) or 0 (unwrap)"),
    };
    let given = if wraps { small(Path::new(path))? } else { read(Path::new(path), pem::binary)? };
    let secret = || {
        vec![
            attribute(CKA_CLASS, ulong(CKO_SECRET_KEY)),
            attribute(CKA_KEY_TYPE, ulong(CKK_GENERIC_SECRET)),
            attribute(CKA_TOKEN, vec![0]),
            attribute(CKA_EXTRACTABLE, vec![1]),
        ]
    };
    let mechanism = plain(CKM_CLOUDHSM_AES_KEY_WRAP_NO_PAD);
    let result = kmu.step("Cfm3NistAesWrap", |session| {
        if wraps {
            let mut attributes = secret();
            attributes.push(attribute(CKA_VALUE, given.to_vec()));
            let handle = session.create(attributes)?;
            let wrapped = session.wrap(wrapping, mechanism, handle);
            session.destroy(handle)?;
            return Ok(Zeroizing::new(wrapped?.data));
        }
        let handle = session.unwrap(wrapping, mechanism, given.to_vec(), secret())?;
        let taken = session.export_wrapped(handle);
        session.destroy(handle)?;
        let (one_time, wrapped) = taken?;
        let bytes = strongroom_crypto::unwrap(&one_time, rsa_aes_wrap()?, &PARAMS, &wrapped)
            .map_err(crypto_error("Cannot decrypt the data that the HSM returned"))?;
        Ok(Zeroizing::new(bytes.as_bytes().to_vec()))
    })?;
    let default = format!("{path}.{}", if wraps { "wrapped" } else { "unwrapped" });
    let out = Path::new(options.value("-out").unwrap_or(&default));
    if wraps {
        writeln!(kmu.out, "result data:")?;
        for row in result.chunks(8) {
            let row: Vec<String> = row.iter().map(|byte| format!("{byte:02X}")).collect();
            writeln!(kmu.out, "{}", row.join(" "))?;
        }
    }
    files::write(out, &result, if wraps { 0o644 } else { 0o600 })?;
    writeln!(kmu.out, "\nresult written to file {}\n", out.display())?;
    Ok(())
}
