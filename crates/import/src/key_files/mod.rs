//! Reads PKCS#12, PEM and DER files, and folders of them. A file's content tells its form.
//!
//! Files have no PKCS#11 attributes, so this module chooses them. It leaves a certificate's CKA_ID out: the plan gives
//! it that of its key, which may be in another file or in the cluster.

mod ber;
pub(crate) mod certificate;
mod foreign;
pub(crate) mod fuzzing;
mod pbe;
mod pkcs12;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cryptoki_sys::*;
use strongroom_crypto::{Hash, Key, SecretBytes};
use strongroom_files::pem;

use self::ber::{BIT_STRING, BerElement, INTEGER, OCTET_STRING, SEQUENCE};
use crate::object::Object;
use crate::{
    Error, Inventory, Passwords, Result, all_entries, has_extension, is_hidden, read_file,
};

/// If such a file has nothing that we can parse, it is damaged rather than unrelated.
const EXTENSIONS: [&str; 8] = ["key", "pem", "der", "p8", "p12", "pfx", "crt", "cer"];
const JAVA_KEY_STORES: [&[u8]; 2] = [b"\xfe\xed\xfe\xed", b"\xce\xce\xce\xce"];
const NOTHING: &str = "it has no private key or certificate in PEM, DER or PKCS#12 form";

/// The attributes that key files lack.
pub struct Options {
    /// The label of the only key.
    pub label: Option<String>,
    /// The CKA_ID of the only key.
    pub id: Option<Vec<u8>>,
    /// Whether the keys may leave the cluster again, wrapped.
    pub extractable: bool,
}

/// Reads these files, and all files below these folders.
///
/// # Errors
/// A path does not exist, or the options name one key and the files have another number.
pub fn read(paths: &[PathBuf], options: &Options, passwords: &mut Passwords) -> Result<Inventory> {
    let mut reader = KeyFileReader::new(options, passwords)?;
    for path in paths {
        if path.metadata().map_err(Error::at(path))?.is_dir() {
            reader.folder(path, path, false)?;
        } else if !reader.file(path, path.parent().unwrap_or(path)) {
            reader.inventory.refuse(path.display(), NOTHING.into());
        }
    }
    let objects = &reader.inventory.objects;
    let keys = objects.iter().filter(|object| object.wrapped.is_some()).count();
    let all_opened = objects.iter().all(|object| object.refusal.is_none());
    if (options.label.is_some() || options.id.is_some()) && (keys > 1 || keys == 0 && all_opened) {
        return Err(
            format!("--label and --id need exactly one key, but the files have {keys}").into()
        );
    }
    Ok(reader.inventory)
}

/// NSS's rule, so that its keys keep their ids: the SHA-1 of the modulus or the public point.
pub(crate) fn default_id(public: &Key) -> Vec<u8> {
    Hash::Sha1.digest(&public.rsa_modulus().unwrap_or_else(|| public.to_stored().into_plain()))
}

/// Version control, macOS's metadata, and the copies behind the links of a Kubernetes volume.
fn is_bookkeeping(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    [".git", ".hg", ".svn", ".DS_Store"].contains(&&*name)
        || name.starts_with("._")
        || name.starts_with("..")
}

struct KeyFileReader<'a> {
    inventory: Inventory,
    options: &'a Options,
    passwords: &'a mut Passwords,
    /// The current file, and the label for its unnamed objects.
    source: String,
    file_label: String,
    /// Certificates and public keys, with their names: bundles repeat them.
    seen: BTreeSet<(Vec<u8>, Option<String>)>,
    /// Links may lead in a circle.
    folders: BTreeSet<PathBuf>,
}

impl<'a> KeyFileReader<'a> {
    fn new(options: &'a Options, passwords: &'a mut Passwords) -> Result<Self> {
        Ok(Self {
            inventory: Inventory::new()?,
            options,
            passwords,
            source: String::new(),
            file_label: String::new(),
            seen: BTreeSet::new(),
            folders: BTreeSet::new(),
        })
    }

    fn folder(&mut self, folder: &Path, root: &Path, is_in_hidden: bool) -> Result<()> {
        if !self.folders.insert(folder.canonicalize().map_err(Error::at(folder))?) {
            return Ok(());
        }
        for path in all_entries(folder)?.into_iter().filter(|path| !is_bookkeeping(path)) {
            let is_special = path.exists() && !path.is_file();
            let is_hidden = is_in_hidden || is_hidden(&path);
            if path.is_dir() {
                self.folder(&path, root, is_hidden)?;
            } else if is_hidden {
                self.hidden_file(&path);
            } else if is_special || !self.file(&path, root) {
                self.inventory.ignored.push(path.display().to_string());
            }
        }
        Ok(())
    }

    /// Hidden files are not imported, but nobody must think that there was no key in them.
    fn hidden_file(&mut self, path: &Path) {
        let may_hold_key = |file: SecretBytes| foreign::suspicion(path, file.as_bytes()).is_some();
        if path.is_file() && read_file(path).map_or(true, may_hold_key) {
            let reason =
                "it is hidden, and may hold a key: name it on the command line, or move it away";
            self.inventory.refuse(path.display(), reason.into());
        }
    }

    /// Whether the file had anything to import or to refuse.
    fn file(&mut self, path: &Path, root: &Path) -> bool {
        self.source = path.display().to_string();
        self.file_label =
            path.strip_prefix(root).unwrap_or(path).with_extension("").display().to_string();
        let has_content = read_file(path).and_then(|file| {
            let has_content = self.content(path, file.as_bytes())?;
            match foreign::suspicion(path, file.as_bytes()).filter(|_| !has_content) {
                Some(reason) => Err(reason.into()),
                None => Ok(has_content),
            }
        });
        has_content.unwrap_or_else(|error| {
            self.inventory.refuse(&self.source, error);
            true
        })
    }

    fn content(&mut self, path: &Path, file: &[u8]) -> Result<bool> {
        if JAVA_KEY_STORES.iter().any(|magic| file.starts_with(magic)) {
            return Err("it is a JKS or JCEKS key store: convert it with `keytool -importkeystore -deststoretype pkcs12`".into());
        }
        if pkcs12::is_one(file) {
            return self.pkcs12(file).map(|()| true);
        }
        let parts = pem::parts(file)?;
        if parts.is_empty() && EXTENSIONS.iter().any(|extension| has_extension(path, extension)) {
            return Err(foreign::suspicion(path, file)
                .map_or(NOTHING.to_owned(), |reason| format!("{NOTHING}: {reason}"))
                .into());
        }
        parts.iter().try_fold(false, |found, (label, der)| Ok(self.part(label, der)? || found))
    }

    fn part(&mut self, label: &str, der: &[u8]) -> Result<bool> {
        if label == "OPENSSH PRIVATE KEY" {
            return Err("it has OpenSSH's own format: convert a copy of an RSA or ECDSA key with `ssh-keygen -p -m PKCS8 -f COPY`".into());
        }
        if label == "PKCS7" {
            return Err(
                "it is a PKCS#7 bundle: convert it with `openssl pkcs7 -print_certs`".into()
            );
        }
        let fields = BerElement::parse(der).and_then(BerElement::children).unwrap_or_default();
        match fields.iter().map(|field| field.tag).collect::<Vec<_>>()[..] {
            _ if pkcs12::is_one(der) => self.pkcs12(der)?,
            [SEQUENCE, SEQUENCE, BIT_STRING] if certificate::is_one(der) => {
                self.certificate(der, None)?
            }
            [SEQUENCE, OCTET_STRING] => {
                let key = self.decrypt_key(BerElement::parse(der)?)?;
                self.private_key(key.as_bytes(), None)?;
            }
            // Every form of a private key begins with a short version number, and parameters mostly do not.
            [INTEGER, _, _, ..]
                if fields[0].content.len() == 1 && !label.ends_with("PARAMETERS") =>
            {
                self.private_key(&strongroom_files::key::private(der)?, None)?;
            }
            _ if label.ends_with("PRIVATE KEY") || label.ends_with("CERTIFICATE") => {
                return Err(format!("its {label} block is damaged: copy it again").into());
            }
            _ if label.is_empty() || foreign::is_public_label(label) => return Ok(false),
            _ => {
                return Err(format!(
                    "its {label} block may hold a key: convert that to PKCS#8, or remove the block"
                )
                .into());
            }
        }
        Ok(true)
    }

    fn decrypt_key(&mut self, info: BerElement<'_>) -> Result<SecretBytes> {
        self.passwords.unlock(&self.source, |password| pbe::decrypt_key(info, password))
    }

    fn object(&self, name: Option<&str>) -> Object {
        let mut object = Object::new(&self.source);
        object.set(CKA_LABEL, name.unwrap_or(&self.file_label));
        object
    }

    fn certificate(&mut self, der: &[u8], name: Option<&str>) -> Result<()> {
        let mut object = self.object(name.or(certificate::common_name(der).as_deref()));
        certificate::fill(&mut object, der)?;
        if self.seen.insert((object.bytes(CKA_VALUE).to_vec(), name.map(str::to_owned))) {
            self.inventory.objects.push(object);
        }
        Ok(())
    }

    /// Adds both halves: many programs look for the public key object.
    fn private_key(&mut self, pkcs8: &[u8], name: Option<&str>) -> Result<()> {
        let unusable =
            "the key is damaged, or Strongroom does not support its algorithm, curve or size";
        let key = Key::from_pkcs8(pkcs8).map_err(|_| unusable)?;
        let public = key.public_key().ok_or(unusable)?;
        if !self.seen.insert((default_id(&public), name.map(str::to_owned))) {
            return Ok(());
        }
        let (private_uses, public_uses): (&[u64], &[u64]) = match key.kind().key_type() {
            CKK_RSA => (&[CKA_SIGN, CKA_DECRYPT], &[CKA_VERIFY, CKA_ENCRYPT]),
            CKK_EC => (&[CKA_SIGN, CKA_DERIVE], &[CKA_VERIFY]),
            CKK_EC_MONTGOMERY => (&[CKA_DERIVE], &[]),
            CKK_ML_KEM => (&[CKA_DECAPSULATE], &[CKA_ENCAPSULATE]),
            _ => (&[CKA_SIGN], &[CKA_VERIFY]),
        };
        self.add_key(&key, name, private_uses);
        self.inventory.add(self.key_object(&public, name, public_uses), |_, object| {
            object.set_public(public)
        });
        Ok(())
    }

    fn add_key(&mut self, key: &Key, name: Option<&str>, uses: &[u64]) {
        let mut object = self.key_object(key, name, uses);
        object.allow(&[CKA_PRIVATE, CKA_SENSITIVE]);
        object.set(CKA_EXTRACTABLE, [u8::from(self.options.extractable)]);
        self.inventory.add(object, |inventory, object| inventory.wrap(object, key));
    }

    fn key_object(&self, key: &Key, name: Option<&str>, uses: &[u64]) -> Object {
        let mut object = self.object(self.options.label.as_deref().or(name));
        let id = self.options.id.clone().or_else(|| key.public_key().as_ref().map(default_id));
        object.has_default_id = id.is_some() && self.options.id.is_none();
        object.set(CKA_ID, id.unwrap_or_default());
        object.set_number(CKA_KEY_TYPE, key.kind().key_type());
        // The personalities have different defaults for these.
        for flag in
            [CKA_PRIVATE, CKA_SIGN, CKA_VERIFY, CKA_ENCRYPT, CKA_DECRYPT, CKA_WRAP, CKA_UNWRAP]
        {
            object.set(flag, [CK_FALSE]);
        }
        object.allow(uses);
        object
    }
}
