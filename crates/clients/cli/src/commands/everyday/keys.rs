//! Makes, finds and changes whole keys.

use std::path::Path;

use clap::ValueEnum;
use cryptoki_sys::*;
use strongroom_client::Call as _;
use strongroom_wire::message::{
    DeleteKey, KeyAccess, KeyInfo, ListDeletedKeys, ListRequests, Role, ShareKey,
};

use super::{SessionError, SessionResult, UserSession};
use crate::attributes::{
    self, AttributeAssignment, KeyKind, attribute, rsa_parameters, template, ulong,
};
use crate::commands::whole_key::WholeKey;
use crate::commands::{Session, lifecycle, rules};
use crate::error::{Result, bail, usage};
use crate::filter::FilterCriterion;
use crate::grammar::named_approvers;
use crate::key::KeyAttributes;
use crate::key_file;

/// What a new key is for. It can do nothing else.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum KeyPurpose {
    /// Signatures, by default with p256
    Sign,
    /// Encryption, by default with aes-256
    Encrypt,
    /// A server's or client's side of TLS, by default with p256
    Tls,
    /// Message authentication, by default with hmac-256
    Mac,
    /// Wrapping other keys, by default with aes-256
    Wrap,
}

/// The algorithm of a new key.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
#[allow(missing_docs, reason = "`--help` would repeat each name")]
pub enum KeyAlgorithm {
    #[value(aliases = ["ec", "ecdsa", "p-256", "prime256v1", "secp256r1"])]
    P256,
    #[value(aliases = ["p-384", "secp384r1"])]
    P384,
    #[value(aliases = ["p-521", "secp521r1"])]
    P521,
    Secp256k1,
    Ed25519,
    #[value(name = "rsa-2048", alias = "rsa2048")]
    Rsa2048,
    #[value(name = "rsa-3072", aliases = ["rsa", "rsa3072"])]
    Rsa3072,
    #[value(name = "rsa-4096", alias = "rsa4096")]
    Rsa4096,
    #[value(name = "ml-dsa-44")]
    MlDsa44,
    #[value(name = "ml-dsa-65", alias = "ml-dsa")]
    MlDsa65,
    #[value(name = "ml-dsa-87")]
    MlDsa87,
    #[value(name = "aes-128", alias = "aes128")]
    Aes128,
    #[value(name = "aes-256", aliases = ["aes", "aes256"])]
    Aes256,
    #[value(name = "hmac-256", alias = "hmac")]
    Hmac256,
    #[value(name = "hmac-512")]
    Hmac512,
}

enum KeyParameters {
    Curve(&'static str),
    RsaBits(u64),
    MlDsa(u64),
    AesBytes(u64),
    HmacBytes(u64),
}

impl KeyAlgorithm {
    fn parameters(self) -> KeyParameters {
        use KeyParameters::{AesBytes, Curve, HmacBytes, MlDsa, RsaBits};
        match self {
            Self::P256 => Curve("prime256v1"),
            Self::P384 => Curve("secp384r1"),
            Self::P521 => Curve("secp521r1"),
            Self::Secp256k1 => Curve("secp256k1"),
            Self::Ed25519 => Curve("ed25519"),
            Self::Rsa2048 => RsaBits(2048),
            Self::Rsa3072 => RsaBits(3072),
            Self::Rsa4096 => RsaBits(4096),
            Self::MlDsa44 => MlDsa(CKP_ML_DSA_44),
            Self::MlDsa65 => MlDsa(CKP_ML_DSA_65),
            Self::MlDsa87 => MlDsa(CKP_ML_DSA_87),
            Self::Aes128 => AesBytes(16),
            Self::Aes256 => AesBytes(32),
            Self::Hmac256 => HmacBytes(32),
            Self::Hmac512 => HmacBytes(64),
        }
    }
}

impl KeyPurpose {
    fn default_algorithm(self) -> KeyAlgorithm {
        match self {
            Self::Sign | Self::Tls => KeyAlgorithm::P256,
            Self::Encrypt | Self::Wrap => KeyAlgorithm::Aes256,
            Self::Mac => KeyAlgorithm::Hmac256,
        }
    }

    fn allows(self, algorithm: KeyAlgorithm) -> bool {
        use KeyParameters::{AesBytes, Curve, HmacBytes, MlDsa, RsaBits};
        match (self, algorithm.parameters()) {
            (Self::Tls, _) if algorithm == KeyAlgorithm::Secp256k1 => false,
            (Self::Sign | Self::Tls, Curve(_) | RsaBits(_) | MlDsa(_))
            | (Self::Encrypt | Self::Wrap, AesBytes(_) | RsaBits(_))
            | (Self::Mac, HmacBytes(_) | AesBytes(_)) => true,
            _ => false,
        }
    }

    /// The attributes of the private key and of the public key. A secret key has both.
    fn uses(self) -> [u64; 2] {
        match self {
            Self::Sign | Self::Tls | Self::Mac => [CKA_SIGN, CKA_VERIFY],
            Self::Encrypt => [CKA_DECRYPT, CKA_ENCRYPT],
            Self::Wrap => [CKA_UNWRAP, CKA_WRAP],
        }
    }
}

/// A key to make.
pub struct NewKeySettings<'a> {
    /// Its label.
    pub name: &'a str,
    /// What it can do.
    pub purpose: KeyPurpose,
    /// `None` for the purpose's default.
    pub algorithm: Option<KeyAlgorithm>,
    /// The users who must approve each use and change, if any.
    pub approvers: &'a [String],
    /// How many of them.
    pub approvals: u32,
}

impl NewKeySettings<'_> {
    /// Whether the key will have a public key.
    #[must_use]
    pub fn is_pair(&self) -> bool {
        let parameters = self.algorithm.unwrap_or(self.purpose.default_algorithm()).parameters();
        !matches!(parameters, KeyParameters::AesBytes(_) | KeyParameters::HmacBytes(_))
    }

    fn checked_algorithm(&self) -> Result<KeyAlgorithm> {
        if self.name.trim() != self.name
            || self.name.is_empty()
            || self.name.starts_with("0x")
            || self.name.contains(char::is_control)
        {
            bail!(
                "a key's name must not be empty, begin with 0x, have control characters, or begin or end with a space"
            );
        }
        if self.approvals as usize > self.approvers.len() {
            bail!("--need {} is more than the {} approvers", self.approvals, self.approvers.len());
        }
        let algorithm = self.algorithm.unwrap_or(self.purpose.default_algorithm());
        if !self.purpose.allows(algorithm) {
            let allowed =
                KeyAlgorithm::value_variants().iter().filter(|it| self.purpose.allows(**it));
            let allowed = Vec::from_iter(allowed.map(value_name)).join(", ");
            bail!("--for {} takes one of these algorithms: {allowed}", value_name(&self.purpose));
        }
        Ok(algorithm)
    }

    /// Returns the handle of the private or secret key.
    fn generate(&self, session: &mut Session, algorithm: KeyAlgorithm) -> Result<u64> {
        let mut id = [0; 16];
        strongroom_crypto::random(&mut id)
            .map_err(|error| usage!("cannot choose an id: {error}"))?;
        let of = |kind, uses: &[u64]| {
            let flags = [CKA_EXTRACTABLE, CKA_SIGN, CKA_VERIFY].map(|it| (it, false));
            let flags = flags.into_iter().chain(uses.iter().map(|it| (*it, true)));
            let values = flags.map(|(cka, on)| attribute(cka, vec![on.into()]));
            let values = values.chain([attribute(CKA_ID, id.to_vec())]);
            template(kind, self.name, false, &Vec::from_iter(values.map(AttributeAssignment)))
        };
        let uses @ [private_use, public_use] = self.purpose.uses();
        let secret =
            |kind, bytes| [of(kind, &uses), vec![attribute(CKA_VALUE_LEN, ulong(bytes))]].concat();
        let (mechanism, parameters) = match algorithm.parameters() {
            KeyParameters::AesBytes(bytes) => {
                return session.generate(CKM_AES_KEY_GEN, secret(KeyKind::Aes, bytes));
            }
            KeyParameters::HmacBytes(bytes) => {
                return session
                    .generate(CKM_GENERIC_SECRET_KEY_GEN, secret(KeyKind::Generic, bytes));
            }
            KeyParameters::RsaBits(bits) => {
                (CKM_RSA_X9_31_KEY_PAIR_GEN, rsa_parameters(bits, 65537))
            }
            KeyParameters::MlDsa(set) => {
                (CKM_ML_DSA_KEY_PAIR_GEN, vec![attribute(CKA_PARAMETER_SET, ulong(set))])
            }
            KeyParameters::Curve(name) => {
                let params = attributes::curve_params().find(|it| it.0.eq_ignore_ascii_case(name));
                let params = params.ok_or_else(|| usage!("this build lacks the curve {name}"))?;
                (CKM_EC_KEY_PAIR_GEN, vec![attribute(CKA_EC_PARAMS, params.1.to_vec())])
            }
        };
        let public = [of(KeyKind::Public, &[public_use]), parameters].concat();
        Ok(session
            .generate_pair(mechanism, public, of(KeyKind::Private, &[private_use]))?
            .private_handle)
    }
}

fn value_name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|it| it.get_name().to_owned()).unwrap_or_default()
}

/// The filter for a name, or for a key reference.
fn named(name: &str) -> Result<FilterCriterion> {
    Ok(match attributes::parse_number(name).filter(|_| name.starts_with("0x")) {
        Some(reference) => FilterCriterion::Reference(reference),
        None => FilterCriterion::Attribute(attributes::find("label")?, name.into()),
    })
}

impl UserSession {
    fn objects_named(&mut self, name: &str, class: u64) -> Result<Vec<u64>> {
        self.session.find(&[
            named(name)?,
            FilterCriterion::Attribute(attributes::find("class")?, ulong(class)),
        ])
    }

    /// The private and secret keys with this name, the oldest first.
    fn keys_named(&mut self, name: &str) -> Result<Vec<u64>> {
        let mut found =
            [self.objects_named(name, CKO_PRIVATE_KEY)?, self.objects_named(name, CKO_SECRET_KEY)?]
                .concat();
        found.sort_unstable();
        Ok(found)
    }

    /// The newest version of the one key with this name that the user owns, or that is shared with it.
    ///
    /// # Errors
    /// If there is none, or several.
    pub fn find_key(&mut self, name: &str) -> SessionResult<u64> {
        match self.find_key_or_public_key(name)? {
            (handle, None) => Ok(handle),
            (_, Some(owner)) => Err(usage!(
                "{name:?} is a key of {owner}, who can share it with `strongroom key share`"
            )
            .into()),
        }
    }

    /// The same, or else a public key, which all users may use. Also returns the owner of another user's public key.
    ///
    /// # Errors
    /// If there is none, or several.
    pub fn find_key_or_public_key(&mut self, name: &str) -> SessionResult<(u64, Option<String>)> {
        let own = self.keys_named(name)?;
        let found = if own.is_empty() { &self.objects_named(name, CKO_PUBLIC_KEY)? } else { &own };
        match found[..] {
            [] => Err(SessionError::NoSuchKey(name.to_owned())),
            [handle] if own.is_empty() => {
                let owner = self.session.key_info(KeyInfo { handle })?.owner;
                Ok((handle, Some(owner).filter(|it| *it != self.session.name)))
            }
            [handle] => Ok((handle, None)),
            _ => {
                let references =
                    Vec::from_iter(found.iter().take(5).map(|it| KeyAttributes::reference_of(*it)));
                let (count, references) = (found.len(), references.join(", "));
                Err(usage!("{count} keys have the name {name:?}: give one's reference in its place ({references})").into())
            }
        }
    }

    /// Makes a key that can't be extracted. Returns its handle.
    ///
    /// # Errors
    /// If the name is taken, or the HSM refuses.
    pub fn create_key(&mut self, settings: &NewKeySettings<'_>) -> SessionResult<u64> {
        let (algorithm, name) = (settings.checked_algorithm()?, settings.name);
        let taken =
            || usage!("there is a key {name:?} already: choose another name, or rotate that key");
        if !self.keys_named(name)?.is_empty() {
            return Err(taken().into());
        }
        let access = (!settings.approvers.is_empty()).then(|| KeyAccess {
            approvers: named_approvers(settings.approvers),
            use_quorum: settings.approvals,
            manage_quorum: settings.approvals,
            shared_users: Vec::new(),
        });
        if access.is_some() {
            // This fails if any HSM is too old to know approvers, and so would make the key without them.
            self.session
                .list_requests(ListRequests { after: u32::MAX, ..ListRequests::default() })?;
        }
        let handle = self.requested(access, |session| settings.generate(session, algorithm))?;
        // Of two commands at once, the earlier key stays.
        if self.keys_named(name)?.first().is_some_and(|first| *first != handle) {
            self.session.delete_key(DeleteKey { handle }).map_err(|error| {
                let reference = KeyAttributes::reference_of(handle);
                usage!("another command has just made a key {name:?} too, and this one's ({reference}) stays: {error}")
            })?;
            return Err(taken().into());
        }
        Ok(handle)
    }

    /// A key's public key, in PEM.
    ///
    /// # Errors
    /// If it has none.
    pub fn public_key(&mut self, handle: u64) -> SessionResult<String> {
        if self.session.read(handle, vec![CKA_CLASS])?.class() == Some(CKO_SECRET_KEY) {
            return Err(usage!("this is a secret key, which has no public key").into());
        }
        Ok(self.session.public_pem(handle)?)
    }

    /// Writes the file that OpenSSL's programs take in place of a private key. It is no secret.
    ///
    /// # Errors
    /// If the key is no pair.
    pub fn write_key_file(&mut self, handle: u64, file: &Path) -> SessionResult {
        Ok(key_file::write(file, &self.session.reference_pem(handle)?, 0o600)?)
    }

    /// Lets a crypto user use all versions of a key, or takes that back.
    ///
    /// # Errors
    /// If the HSM refuses.
    pub fn share_key(&mut self, handle: u64, user: &str, share: bool) -> SessionResult {
        let key = WholeKey::of(&mut self.session, handle);
        let has_versions = !key.other_versions().is_empty();
        if has_versions && !key.binds_all_versions() {
            return Err(usage!(
                "a rotated key's shares need cluster level 5: run `strongroom upgrade --raise`"
            )
            .into());
        }
        let (user, role) = (user.to_owned(), Role::CryptoUser.into());
        let request = ShareKey { handle, user, role, share, all_versions: share && has_versions };
        self.requested(None, |session| session.share_key(request))
    }

    /// Makes a key's next version.
    ///
    /// # Errors
    /// If the HSM refuses.
    pub fn rotate_key(&mut self, handle: u64) -> SessionResult {
        self.requested(None, |session| {
            rules::rotate(session, &[FilterCriterion::Reference(handle)]).map(drop)
        })
    }

    /// Deletes all parts of a key. Returns until when they can come back, in milliseconds since 1970.
    ///
    /// # Errors
    /// If the HSM refuses.
    pub fn delete_key(&mut self, handle: u64) -> SessionResult<Option<u64>> {
        let key = WholeKey::of(&mut self.session, handle);
        self.requested(None, |session| session.delete_key(DeleteKey { handle }))?;
        key.warn_of_ambiguous_parts("deleted");
        let kept = self
            .session
            .list_deleted_keys(ListDeletedKeys { handle, ..ListDeletedKeys::default() })?;
        Ok(kept.keys.first().map(|it| it.until_ms))
    }

    /// Brings all parts of a deleted key back.
    ///
    /// # Errors
    /// If there is no such key, or the HSM refuses.
    pub fn undelete_key(&mut self, name: &str) -> SessionResult {
        self.requested(None, |session| {
            lifecycle::undelete(session, &[named(name)?], false).map(drop)
        })
    }
}
