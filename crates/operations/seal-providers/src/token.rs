//! Seal `pkcs11`: loads a token's module, and has an RSA key there decrypt the seal's key.

use std::fs::File;

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error as Pkcs11Error, RvError};
use cryptoki::mechanism::rsa::{PkcsMgfType, PkcsOaepParams, PkcsOaepSource};
use cryptoki::mechanism::{Mechanism, MechanismType};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::{Session, UserType};
use cryptoki::types::AuthPin;
use strongroom_client::{Client, Config};
use strongroom_crypto::{Hash, Key, Params, SecretBytes, mechanism};
use strongroom_hsm::secret_on_disk;
use strongroom_seal::{ExternalSeal, TokenWrappedKey};
use strongroom_token::{KeyUri, find_token, search_template};

use super::failed;
use super::helper::{SealKey, UnsealError, generate_key};

/// OAEP's hashes, best first: SoftHSM2 has only SHA-1. A wrapped key's first byte is the index.
const HASHES: [(Hash, MechanismType, PkcsMgfType); 2] = [
    (Hash::Sha256, MechanismType::SHA256, PkcsMgfType::MGF1_SHA256),
    (Hash::Sha1, MechanismType::SHA1, PkcsMgfType::MGF1_SHA1),
];

type UnsealResult = Result<(SecretBytes, TokenWrappedKey), String>;

/// Decrypts `wrapped`, or makes a new key.
pub(crate) fn unseal(
    uri: &KeyUri,
    cluster_id: &str,
    wrapped: Option<TokenWrappedKey>,
) -> Result<SealKey, UnsealError> {
    // HSMs that start together take turns, so that each sees how many tries the PIN has left.
    let lock = File::open(&uri.pin_file).map_err(failed(uri.pin_file.display()))?;
    lock.lock().map_err(failed(uri.pin_file.display()))?;
    let module = Pkcs11::new(&uri.module).map_err(failed(uri.module.display()))?;
    module
        .initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK))
        .map_err(failed("C_Initialize"))?;
    let unseal = log_in(&module, uri, cluster_id).and_then(|session| {
        let key = TokenKey::find(session, uri)?;
        let Some(wrapped) = wrapped else { return Ok(key.wrap_new()?) };
        Ok((
            key.decrypt(&wrapped).map_err(failed(
                "the token's key cannot unseal this HSM; it may have been sealed with a different key",
            ))?,
            wrapped,
        ))
    });
    let is_in_files =
        module.get_library_info().is_ok_and(|it| it.manufacturer_id().starts_with("SoftHSM"));
    let weakness = secret_on_disk(&uri.pin_file).filter(|_| is_in_files);
    let weakness =
        weakness.map(|reason| format!("SoftHSM2 keeps its token in files, and its PIN {reason}"));
    let _ = module.finalize();
    unseal.map(|(key, wrapped)| SealKey {
        key,
        wrapped: wrapped.into(),
        weakness,
        key_name: String::new(),
    })
}

fn log_in(module: &Pkcs11, uri: &KeyUri, cluster_id: &str) -> Result<Session, UnsealError> {
    let (slot, token) = find_token(uri, module)?;
    if token.manufacturer_id() == "Strongroom" && is_configured(cluster_id) {
        return Err("the module is configured for the cluster that you are sealing, which could then never start again. Name another with x-env=STRONGROOM_CONFIG=FILE".into());
    }
    if token.user_pin_final_try() {
        let message = "the token's PIN has one try left, which Strongroom won't use. Correct the PIN file, and log in once by hand";
        return Err(UnsealError::PinRefused(message.into()));
    }
    let pin = strongroom_files::read(&uri.pin_file, strongroom_files::text::decode)
        .map_err(failed(uri.pin_file.display()))?;
    let pin = pin.lines().find(|line| !line.is_empty()).ok_or("the PIN file is empty")?;
    let session = module.open_ro_session(slot).map_err(failed("C_OpenSession"))?;
    session.login(UserType::User, Some(&AuthPin::from(pin))).map_err(|error| match error {
        Pkcs11Error::Pkcs11(RvError::DeviceRemoved | RvError::TokenNotPresent, _) => {
            format!("C_Login: {error}").into()
        }
        // Modules differ in their code for a wrong PIN, so any other failure may have cost a try.
        _ => UnsealError::PinRefused(format!(
            "the token refuses the PIN in {}: {error}",
            uri.pin_file.display()
        )),
    })?;
    Ok(session)
}

/// Whether one of our own module's slots is this cluster.
fn is_configured(cluster_id: &str) -> bool {
    let mut clients = Config::load_slots()
        .into_iter()
        .flatten()
        .flat_map(|slot| Client::open(slot, "seal-helper"));
    clients.any(|client| client.info().cluster_id == cluster_id)
}

struct TokenKey {
    session: Session,
    handle: ObjectHandle,
    public: Key,
}

impl TokenKey {
    fn find(session: Session, uri: &KeyUri) -> Result<Self, String> {
        let mut template = search_template(uri, ObjectClass::PRIVATE_KEY);
        template.push(Attribute::KeyType(KeyType::RSA));
        let found = session.find_objects(&template).map_err(failed("C_FindObjects"))?;
        let [handle] = found[..] else {
            return Err(format!(
                "the URI must match exactly one RSA private key, and matches {}",
                found.len()
            ));
        };
        let numbers = session
            .get_attributes(handle, &[AttributeType::Modulus, AttributeType::PublicExponent]);
        let public = match &numbers.map_err(failed("C_GetAttributeValue"))?[..] {
            [Attribute::Modulus(modulus), Attribute::PublicExponent(exponent)] => {
                Key::from_rsa_public(modulus, exponent).ok()
            }
            _ => None,
        };
        let public = public.filter(|key| key.size_bits() >= mechanism::RSA_BITS_MIN);
        Ok(Self {
            session,
            handle,
            public: public.ok_or(
                "the token's key must have 2048 to 4096 bits, and a readable modulus and public exponent",
            )?,
        })
    }

    /// A new key, once the token has shown that it can decrypt it.
    fn wrap_new(&self) -> UnsealResult {
        let key = generate_key()?;
        let oaep =
            mechanism::find(*MechanismType::RSA_PKCS_OAEP).ok_or("this build lacks RSA-OAEP")?;
        let mut problem = "the token decrypted the seal's key incorrectly".to_owned();
        for (index, (hash, ..)) in (0..).zip(HASHES) {
            let params = Params::Oaep { hash, mgf: hash, label: &[] };
            let encrypted = strongroom_crypto::encrypt(&self.public, oaep, &params, key.as_bytes())
                .map_err(failed("RSA-OAEP"))?;
            let mut wrapped = [0; size_of::<TokenWrappedKey>()];
            wrapped[0] = index;
            wrapped[self.ciphertext_start()..].copy_from_slice(&encrypted);
            match self.decrypt(&wrapped) {
                Ok(decrypted) if decrypted.ct_eq(key.as_bytes()) => return Ok((key, wrapped)),
                Ok(_) => {}
                Err(refusal) => problem = refusal,
            }
        }
        Err(format!("the token's key must be allowed to decrypt with CKM_RSA_PKCS_OAEP: {problem}"))
    }

    fn decrypt(&self, wrapped: &TokenWrappedKey) -> Result<SecretBytes, String> {
        let &(_, hash, mgf) =
            HASHES.get(usize::from(wrapped[0])).ok_or("the sealed file names an unknown hash")?;
        let oaep = Mechanism::RsaPkcsOaep(PkcsOaepParams::new(hash, mgf, PkcsOaepSource::empty()));
        let key = self
            .session
            .decrypt(&oaep, self.handle, &wrapped[self.ciphertext_start()..])
            .map_err(|error| error.to_string())?;
        Some(SecretBytes::new(key))
            .filter(|key| key.len() == ExternalSeal::KEY_BYTES)
            .ok_or_else(|| "the token decrypted the seal's key incorrectly".into())
    }

    /// `Key` takes no modulus above 4,096 bits, so this is at least 1.
    fn ciphertext_start(&self) -> usize {
        size_of::<TokenWrappedKey>() - self.public.size_bits().div_ceil(8) as usize
    }
}
