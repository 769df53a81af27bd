//! Reads the key files of OpenSSL, OpenSSH, Java and Windows, and folders of them. A file's content tells its form.
//!
//! Files have no PKCS#11 attributes, so this module chooses them. It leaves a certificate's CKA_ID out: the plan gives
//! it that of its key, which may be in another file or in the cluster.
//!
//! - `pkcs12`, `ssh`, `java`, `java_object`, `microsoft`: the containers. `foreign` judges all other files.
//! - `private_key`, `certificate`: what they hold.
//! - `pbe`, `kdf`, `cipher`: decryption by password.
//! - `ber`, `cursor`: the encodings.

mod ber;
pub(crate) mod certificate;
mod cipher;
mod cursor;
mod foreign;
pub(crate) mod fuzzing;
mod java;
mod java_object;
mod kdf;
mod microsoft;
mod pbe;
mod pkcs12;
mod private_key;
mod ssh;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use cryptoki_sys::*;
use strongroom_crypto::mechanism::MECHANISMS;
use strongroom_crypto::{Hash, Key, MechanismKind, SecretBytes};
use strongroom_files::pem::{self, FilePart};
use zeroize::Zeroizing;

use self::ber::{
    BIT_STRING, BerElement, CONTEXT_0, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE,
};
use self::kdf::{FILE_ITERATIONS_MAX, WorkBudget};
use self::pbe::EncryptionScheme;
use self::private_key::ParsedKey;
use crate::object::Object;
use crate::{
    Error, Inventory, Passwords, Result, all_entries, has_extension, is_hidden, read_file,
};

/// If such a file has nothing that we can parse, it is damaged rather than unrelated.
const EXTENSIONS: [&str; 8] = ["key", "pem", "der", "p8", "p12", "pfx", "crt", "cer"];
const NOTHING: &str = "it has no private key or certificate in a form that the importer knows";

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

/// The one private key of a file, for a caller that signs with it; `None` if `password` is missing or wrong.
///
/// # Errors
/// The file can't be read, or has no private key or several.
pub fn read_private_key(path: &Path, password: Option<&[u8]>) -> Result<Option<Key>> {
    let (options, mut passwords) =
        (Options { label: None, id: None, extractable: false }, Passwords::new(&[], |_| None)?);
    password.map_or(Ok(()), |password| passwords.add(password))?;
    let mut reader = KeyFileReader {
        plain_keys: Some(Vec::new()),
        budget: WorkBudget(FILE_ITERATIONS_MAX),
        ..KeyFileReader::new(&options, &mut passwords)?
    };
    let read = read_file(path).and_then(|file| reader.content(path, file.as_bytes()));
    let keys = reader.plain_keys.unwrap_or_default();
    if passwords.has_failed {
        return Ok(None);
    }
    read?;
    match <[Key; 1]>::try_from(keys) {
        Ok([key]) => Ok(Some(key)),
        Err(keys) => Err(format!(
            "it must have one private key, and has {}: a public key or a certificate can't sign",
            keys.len()
        )
        .into()),
    }
}

/// NSS's rule, so that its keys keep their ids: the SHA-1 of the modulus or the public point.
pub(crate) fn default_id(public: &Key) -> Vec<u8> {
    Hash::Sha1.digest(&public.rsa_modulus().unwrap_or_else(|| public.to_stored().into_plain()))
}

/// DER as hexadecimal text, as Hedera's SDKs and portal print keys.
fn hexadecimal_der(file: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let text = strongroom_files::text::decode(file).ok()?;
    let digits = text.trim();
    let der =
        Zeroizing::new(strongroom_files::from_hex(digits.strip_prefix("0x").unwrap_or(digits))?);
    Some(der).filter(|der: &Zeroizing<Vec<u8>>| pbe::is_sequence(der))
}

/// Version control, macOS's metadata, and the copies behind the links of a Kubernetes volume.
fn is_bookkeeping(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    [".git", ".hg", ".svn", ".DS_Store"].contains(&&*name)
        || name.starts_with("._")
        || name.starts_with("..")
}

/// The formats whose own tool can undo a protection that the importer can't.
#[derive(Clone, Copy)]
enum FileFormat {
    TraditionalPem,
    Pkcs8,
    Pkcs12,
    OpenSsh,
    JavaKeyStore,
}

impl FileFormat {
    /// Adds the format and the command that converts it to an [`Error::Protection`]. Each command encrypts its output.
    fn explain(self, error: Error) -> Error {
        const PKEY: &str =
            "openssl pkey -provider default -provider legacy -in FILE -aes256 -out KEY.pem";
        let Error::Protection(protection) = error else { return error };
        let (format, command) = match self {
            Self::TraditionalPem => ("a traditional PEM key", PKEY),
            Self::Pkcs8 => ("a PKCS#8 key", PKEY),
            Self::Pkcs12 => ("a PKCS#12 file", "openssl pkcs12 -legacy -in FILE -out KEY.pem"),
            Self::OpenSsh => ("an OpenSSH key", "ssh-keygen -p -a 16 -Z aes256-ctr -f COPY"),
            Self::JavaKeyStore => (
                "a Java key store",
                "keytool -importkeystore -srckeystore FILE -destkeystore KEY.p12 -deststoretype pkcs12",
            ),
        };
        format!("it is {format} with {protection}: convert it with `{command}`").into()
    }
}

fn unsupported_algorithm(name: &str) -> Error {
    Error::Protection(format!(
        "the algorithm {}, which the importer does not support",
        printable(name)
    ))
}

/// An algorithm's name from a file. In a damaged file it could be a terminal's control codes, or run into the key.
fn printable(name: &str) -> &str {
    let is_name = name.len() <= 40 && name.bytes().all(|byte| byte.is_ascii_graphic());
    if is_name { name } else { "(unreadable name)" }
}

struct KeyFileReader<'a> {
    inventory: Inventory,
    /// If present, private keys go here instead.
    plain_keys: Option<Vec<Key>>,
    options: &'a Options,
    passwords: &'a mut Passwords,
    /// The current file, and the label for its unnamed objects.
    source: String,
    file_label: String,
    /// What is left for the current file.
    budget: WorkBudget,
    /// Certificates, with their names: bundles repeat them.
    seen: BTreeSet<(Vec<u8>, Option<String>)>,
    /// Each private key's index in the inventory, by its default id and name.
    key_indexes: BTreeMap<(Vec<u8>, Option<String>), usize>,
    /// Links may lead in a circle.
    folders: BTreeSet<PathBuf>,
}

impl<'a> KeyFileReader<'a> {
    fn new(options: &'a Options, passwords: &'a mut Passwords) -> Result<Self> {
        Ok(Self {
            inventory: Inventory::new()?,
            plain_keys: None,
            options,
            passwords,
            source: String::new(),
            file_label: String::new(),
            budget: WorkBudget(0),
            seen: BTreeSet::new(),
            key_indexes: BTreeMap::new(),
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
        self.budget = WorkBudget(FILE_ITERATIONS_MAX);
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
        if java::MAGICS.iter().any(|magic| file.starts_with(magic)) {
            self.java_key_store(file).map_err(|error| FileFormat::JavaKeyStore.explain(error))?;
        } else if pkcs12::is_one(file) {
            self.pkcs12(file).map_err(|error| FileFormat::Pkcs12.explain(error))?;
        } else if file.starts_with(microsoft::PVK_MAGIC) {
            self.pvk(file)?;
        } else if file.starts_with(microsoft::PRIVATE_BLOB_MAGIC) {
            self.private_key_blob(file)?;
        } else if let Some(key) = ssh::ssh_com_key(file) {
            self.private_key(key?.into(), None)?;
        } else if pbe::is_sequence(file) {
            // This may be BER, which `pem` does not read.
            return self.sequence("", file);
        } else if let Some(der) = hexadecimal_der(file) {
            return self.sequence("", &der);
        } else {
            return self.parts(path, file);
        }
        Ok(true)
    }

    fn parts(&mut self, path: &Path, file: &[u8]) -> Result<bool> {
        let parts = pem::parts(file)?;
        if parts.is_empty() && EXTENSIONS.iter().any(|extension| has_extension(path, extension)) {
            return Err(foreign::suspicion(path, file).unwrap_or(NOTHING).into());
        }
        parts.iter().try_fold(false, |found, part| Ok(self.part(part)? || found))
    }

    fn part(&mut self, FilePart { label, dek_info, content }: &FilePart) -> Result<bool> {
        if label == "OPENSSH PRIVATE KEY" {
            self.openssh(content).map_err(|error| FileFormat::OpenSsh.explain(error))?;
            return Ok(true);
        }
        let Some(dek_info) = dek_info else { return self.sequence(label, content) };
        let scheme = EncryptionScheme::traditional_pem(dek_info)
            .map_err(|error| FileFormat::TraditionalPem.explain(error))?;
        let plain = self.decrypt(&scheme, content, None, pbe::is_sequence)?;
        self.sequence(label, plain.as_bytes())
    }

    fn sequence(&mut self, label: &str, der: &[u8]) -> Result<bool> {
        let fields = BerElement::parse(der).and_then(BerElement::children).unwrap_or_default();
        match fields.iter().map(|field| field.tag).collect::<Vec<_>>()[..] {
            _ if pkcs12::is_one(der) => {
                self.pkcs12(der).map_err(|error| FileFormat::Pkcs12.explain(error))?;
            }
            [SEQUENCE, SEQUENCE, BIT_STRING] if certificate::is_one(der) => {
                self.certificate(der, None)?
            }
            [SEQUENCE, OCTET_STRING] => self
                .encrypted_key(BerElement::parse(der)?, None)
                .map_err(|error| FileFormat::Pkcs8.explain(error))?,
            [OBJECT_IDENTIFIER, CONTEXT_0] => {
                let bundle = certificate::bundle(BerElement::parse(der)?)?;
                bundle.iter().try_for_each(|it| self.certificate(it.encoded, None))?;
                return Ok(!bundle.is_empty());
            }
            // Every form of a private key begins with a short version number, and parameters mostly do not.
            [INTEGER, _, _, ..]
                if fields[0].content.len() == 1 && !label.ends_with("PARAMETERS") =>
            {
                let mut key = private_key::parse(der)?;
                key.is_pss_only |= label == "RSA-PSS PRIVATE KEY";
                self.private_key(key, None)?;
            }
            _ if label.is_empty() || foreign::is_public_label(label) => return Ok(false),
            _ => return Err(foreign::block_refusal(label).into()),
        }
        Ok(true)
    }

    /// Adds the key of an EncryptedPrivateKeyInfo (RFC 5208).
    fn encrypted_key(&mut self, info: BerElement<'_>, name: Option<&str>) -> Result<()> {
        let plain = self.decrypt_key(info, name)?;
        self.private_key(private_key::parse(plain.as_bytes())?, name)
    }

    fn decrypt_key(&mut self, info: BerElement<'_>, name: Option<&str>) -> Result<SecretBytes> {
        let scheme = EncryptionScheme::parse(info.child(0)?, &mut self.budget)?;
        self.decrypt(&scheme, &info.child(1)?.octets()?, name, pbe::is_sequence)
    }

    /// The prompt names the entry, because each key of a store may have a password of its own.
    fn decrypt(
        &mut self,
        scheme: &EncryptionScheme<'_>,
        data: &[u8],
        name: Option<&str>,
        is_plausible: fn(&[u8]) -> bool,
    ) -> Result<SecretBytes> {
        let owner = name.map_or(self.source.clone(), |name| format!("{name} in {}", self.source));
        self.passwords.unlock(&owner, |password| scheme.decrypt(data, password, is_plausible))
    }

    /// Refuses one entry of a store. The others are still read.
    fn refuse_entry(&mut self, name: Option<&str>, error: Error) {
        self.inventory.add(self.object(name), |_, _| Err(error));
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
    fn private_key(
        &mut self,
        ParsedKey { key, is_pss_only }: ParsedKey,
        name: Option<&str>,
    ) -> Result<()> {
        if let Some(keys) = &mut self.plain_keys {
            keys.push(key);
            return Ok(());
        }
        let public = key.public_key().ok_or(private_key::DAMAGED_KEY)?;
        let objects = &mut self.inventory.objects;
        let index = self.key_indexes.entry((default_id(&public), name.map(str::to_owned)));
        let index = *index.or_insert(objects.len());
        if let Some(first) = objects.get_mut(index) {
            if first.source != self.source {
                first
                    .notes
                    .push(format!("{} has the same key, which is stored only once", self.source));
            }
            return Ok(());
        }
        let (private_uses, public_uses): (&[u64], &[u64]) = match key.kind().key_type() {
            CKK_RSA if !is_pss_only => (&[CKA_SIGN, CKA_DECRYPT], &[CKA_VERIFY, CKA_ENCRYPT]),
            CKK_EC => (&[CKA_SIGN, CKA_DERIVE], &[CKA_VERIFY]),
            CKK_EC_MONTGOMERY | CKK_DH => (&[CKA_DERIVE], &[]),
            CKK_ML_KEM => (&[CKA_DECAPSULATE], &[CKA_ENCAPSULATE]),
            _ => (&[CKA_SIGN], &[CKA_VERIFY]),
        };
        let mut object = self.key_object(&key, name, private_uses);
        if is_pss_only {
            let pss = MECHANISMS.iter().filter(|row| row.kind == MechanismKind::RsaPss);
            object.set(
                CKA_ALLOWED_MECHANISMS,
                pss.flat_map(|row| row.number.to_le_bytes()).collect::<Vec<_>>(),
            );
            object.notes.push(
                "an RSA-PSS key: it signs only with PSS, but with any hash and salt length".into(),
            );
        }
        self.add_key(&key, object);
        self.inventory.add(self.key_object(&public, name, public_uses), |_, object| {
            object.set_public(public)
        });
        Ok(())
    }

    fn secret_key(&mut self, key_type: u64, value: &[u8], name: &str) -> Result<()> {
        let is_hmac = key_type == CKK_GENERIC_SECRET;
        let uses = if is_hmac { [CKA_SIGN, CKA_VERIFY] } else { [CKA_ENCRYPT, CKA_DECRYPT] };
        let key = Key::from_secret(key_type, value.to_vec())?;
        self.add_key(&key, self.key_object(&key, Some(name), &uses));
        Ok(())
    }

    fn add_key(&mut self, key: &Key, mut object: Object) {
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
