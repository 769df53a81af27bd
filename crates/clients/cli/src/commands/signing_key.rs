//! An approver's private key: in any key file that `strongroom import` reads, or in a PKCS#11 token.

use std::path::{Path, PathBuf};

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::mechanism::eddsa::{EddsaParams, EddsaSignatureScheme};
use cryptoki::mechanism::rsa::{PkcsMgfType, PkcsPssParams};
use cryptoki::mechanism::{Mechanism, MechanismType};
use cryptoki::object::{Attribute, AttributeType, ObjectClass, ObjectHandle};
use cryptoki::session::{Session, UserType};
use cryptoki::types::AuthPin;
use cryptoki_sys::{CKM_ECDSA, CKM_EDDSA, CKM_RSA_PKCS, CKM_RSA_PKCS_PSS};
use der::Decode;
use der::asn1::OctetStringRef;
use strongroom_crypto::{Curve, Hash, Key, KeyKind, Params, Scheme, mechanism};
use strongroom_token::{KeyUri, find_token, finish_signature, search_template};
use strongroom_vault::{quorum, requests};

use super::PasswordPrompt;
use crate::error::{Error, Result, bail, usage};

/// What a signature is for. RSA keys have a scheme for each, so that one is never valid as the other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SignaturePurpose {
    /// A quorum token, or the proof of a key.
    Token,
    /// A quorum request.
    Request,
}

/// A key that is ready to sign.
pub(super) struct SigningKey {
    /// SubjectPublicKeyInfo, DER.
    pub(super) public_key: Vec<u8>,
    kind: KeyKind,
    private: PrivateKey,
}

enum PrivateKey {
    File(Key),
    Token(TokenKey),
}

struct TokenKey {
    module: PathBuf,
    session: Session,
    handle: ObjectHandle,
    /// If the key asks for the PIN with each signature, as PIV's signing key does.
    repeated_pin: Option<Option<AuthPin>>,
}

impl SigningKey {
    /// Opens the key of `--sign-with`. Asks for its password or PIN if it has one.
    pub(super) fn open(name: &str, prompt: &mut dyn PasswordPrompt) -> Result<Self> {
        let (public, private) = if name.starts_with("pkcs11:") {
            let (public, key) = TokenKey::open(name, prompt)?;
            (Some(public), PrivateKey::Token(key))
        } else {
            let key = read_file(Path::new(name), prompt)?;
            (key.public_key(), PrivateKey::File(key))
        };
        let is_allowed =
            |info: &Vec<u8>| requests::is_curve_key(info) || quorum::is_signer_key(info);
        match public.and_then(|it| Some((it.kind(), it.to_spki().filter(is_allowed)?))) {
            Some((kind, public_key)) => Ok(Self { public_key, kind, private }),
            None => bail!(
                "An approver's key must be P-256, P-384, Ed25519 or RSA-2048: `openssl genpkey -algorithm ed25519 -aes256` makes one"
            ),
        }
    }

    pub(super) fn is_rsa(&self) -> bool {
        self.kind == KeyKind::RsaPublic
    }

    pub(super) fn sign(&self, purpose: SignaturePurpose, message: &[u8]) -> Result<Vec<u8>> {
        let is_token = self.is_rsa() && purpose == SignaturePurpose::Token;
        // Cards commonly lack the mechanisms that hash.
        let digest = Hash::Sha256.digest(message);
        let (kind, data) = match self.kind {
            KeyKind::RsaPublic if is_token => {
                (CKM_RSA_PKCS, [Hash::Sha256.digest_info_prefix(), &digest].concat())
            }
            KeyKind::RsaPublic => (CKM_RSA_PKCS_PSS, digest),
            KeyKind::EcPublic(Curve::P384) => (CKM_ECDSA, Hash::Sha384.digest(message)),
            KeyKind::EcPublic(_) => (CKM_ECDSA, digest),
            _ => (CKM_EDDSA, message.to_vec()),
        };
        let signature = match &self.private {
            PrivateKey::File(key) => {
                sign_in_memory(key, kind, &data).map_err(|error| usage!("Cannot sign: {error}"))?
            }
            PrivateKey::Token(key) => key.sign(kind, &data).map_err(token_error("cannot sign"))?,
        };
        let verify = if is_token { quorum::is_signed } else { requests::is_signed };
        if !verify(&self.public_key, message, &signature) {
            bail!(
                "The signature does not match the public key that has the same label or id in the token"
            );
        }
        Ok(signature)
    }
}

fn read_file(path: &Path, prompt: &mut dyn PasswordPrompt) -> Result<Key> {
    let read = |password: Option<&[u8]>| {
        strongroom_import::key_files::read_private_key(path, password)
            .map_err(|error| usage!("{}: {error}", path.display()))
    };
    if let Some(key) = read(None)? {
        return Ok(key);
    }
    let password = prompt.password(&format!("Password of {}: ", path.display()))?;
    read(Some(password.as_bytes()))?
        .ok_or_else(|| usage!("{}: the password is wrong", path.display()))
}

fn sign_in_memory(key: &Key, kind: u64, data: &[u8]) -> Result<Vec<u8>, strongroom_crypto::Error> {
    let pss = Params::Pss { hash: Hash::Sha256, mgf: Hash::Sha256, salt_length: 32 };
    let params = if kind == CKM_RSA_PKCS_PSS { pss } else { Params::None };
    strongroom_crypto::sign(
        key,
        mechanism::find(kind).ok_or(strongroom_crypto::Error::MechanismInvalid)?,
        &params,
        data,
        false,
    )
}

impl TokenKey {
    /// Returns its public half too.
    fn open(uri: &str, prompt: &mut dyn PasswordPrompt) -> Result<(Key, Self)> {
        let uri = KeyUri::parse(uri, false).map_err(|why| usage!("--sign-with: {why}"))?;
        if !uri.environment.is_empty() {
            bail!("--sign-with takes no x-env: set the variable in your shell");
        }
        let module = Pkcs11::new(&uri.module)
            .map_err(|error| usage!("{}: {error}", uri.module.display()))?;
        match module.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK)) {
            // An earlier command of this session has loaded it.
            Ok(())
            | Err(cryptoki::error::Error::Pkcs11(
                cryptoki::error::RvError::CryptokiAlreadyInitialized,
                _,
            )) => {}
            Err(error) => return Err(token_error("cannot start its module")(error)),
        }
        let (slot, token) =
            find_token(&uri, &module).map_err(|why| usage!("--sign-with: {why}"))?;
        let pin = if !uri.pin_file.as_os_str().is_empty() {
            let text = super::files::read(&uri.pin_file, strongroom_files::text::decode)?;
            Some(AuthPin::from(
                text.lines()
                    .find(|line| !line.is_empty())
                    .ok_or_else(|| usage!("The PIN file is empty"))?,
            ))
        } else if token.protected_authentication_path() {
            None
        } else {
            let pin = prompt.password(&format!("PIN of token {:?}: ", token.label()))?;
            Some(AuthPin::from(
                std::str::from_utf8(pin.as_bytes()).map_err(|_| usage!("The PIN is not UTF-8"))?,
            ))
        };
        let session = module.open_ro_session(slot).map_err(token_error("cannot open a session"))?;
        session.login(UserType::User, pin.as_ref()).map_err(token_error("refuses the PIN"))?;
        let found = session
            .find_objects(&search_template(&uri, ObjectClass::PRIVATE_KEY))
            .map_err(token_error("cannot search"))?;
        let [handle] = found[..] else {
            bail!(
                "--sign-with: the URI must match exactly one private key, and matches {}",
                found.len()
            );
        };
        let public = public_half(&session, handle).ok_or_else(|| {
            usage!("--sign-with: the token has no RSA, P-256, P-384 or Ed25519 public key with the private key's id or label")
        })?;
        let asks_again = matches!(
            attribute(&session, handle, AttributeType::AlwaysAuthenticate),
            Some(Attribute::AlwaysAuthenticate(true))
        );
        Ok((
            public,
            Self { module: uri.module, session, handle, repeated_pin: asks_again.then_some(pin) },
        ))
    }

    fn sign(&self, kind: u64, data: &[u8]) -> cryptoki::error::Result<Vec<u8>> {
        let mechanism = match kind {
            CKM_RSA_PKCS => Mechanism::RsaPkcs,
            CKM_RSA_PKCS_PSS => Mechanism::RsaPkcsPss(PkcsPssParams {
                hash_alg: MechanismType::SHA256,
                mgf: PkcsMgfType::MGF1_SHA256,
                s_len: 32.into(),
            }),
            CKM_ECDSA => Mechanism::Ecdsa,
            _ => Mechanism::Eddsa(EddsaParams::new(EddsaSignatureScheme::Pure)),
        };
        let Some(pin) = &self.repeated_pin else {
            return self.session.sign(&mechanism, self.handle, data);
        };
        self.session.sign_init(&mechanism, self.handle)?;
        self.session.login(UserType::ContextSpecific, pin.as_ref())?;
        finish_signature(&self.module, &self.session, data)
    }
}

/// An RSA private key has its public numbers. Other keys have a public object with the same id, or else label.
fn public_half(session: &Session, private: ObjectHandle) -> Option<Key> {
    if let (Some(Attribute::Modulus(modulus)), Some(Attribute::PublicExponent(exponent))) = (
        attribute(session, private, AttributeType::Modulus),
        attribute(session, private, AttributeType::PublicExponent),
    ) {
        return Key::from_rsa_public(&modulus, &exponent).ok();
    }
    let id = attribute(session, private, AttributeType::Id)
        .filter(|id| *id != Attribute::Id(Vec::new()));
    let name = id.or_else(|| attribute(session, private, AttributeType::Label))?;
    let public =
        *session.find_objects(&[Attribute::Class(ObjectClass::PUBLIC_KEY), name]).ok()?.first()?;
    let Attribute::EcPoint(value) = attribute(session, public, AttributeType::EcPoint)? else {
        return None;
    };
    // Modules differ in whether the point is in an OCTET STRING.
    let is_bare = [32, 65, 97].contains(&value.len());
    let point =
        if is_bare { &value[..] } else { <&OctetStringRef>::from_der(&value).ok()?.as_bytes() };
    match point.len() {
        32 => Key::from_scheme_public(Scheme::Ed25519, point).ok(),
        65 => Key::from_ec_public(Curve::P256, point).ok(),
        _ => Key::from_ec_public(Curve::P384, point).ok(),
    }
}

fn attribute(session: &Session, object: ObjectHandle, kind: AttributeType) -> Option<Attribute> {
    session.get_attributes(object, &[kind]).ok()?.pop()
}

fn token_error(what: &str) -> impl FnOnce(cryptoki::error::Error) -> Error {
    move |error| usage!("--sign-with: the token {what}: {error}")
}
