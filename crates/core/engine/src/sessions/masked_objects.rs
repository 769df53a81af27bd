//! Session objects as their client keeps them, to put them onto another HSM when theirs dies.
//!
//! A blob opens on every HSM of the cluster, but only for its client, and a private object only under its login. So it
//! ends with the login. It never opens as another object, version or session.
//!
//! A blob is a head ([`FORMAT`]; 1 if a login is needed, else 0; the epoch of the ticket key, 8 bytes, big-endian), a
//! nonce of 12 bytes, and AES-256-GCM's ciphertext and tag of an encoded [`Body`] with the head and the session as
//! associated data. The key is HKDF-SHA256 of the ticket key over the masking domain, the login, the client, the handle
//! and the version: a version is sealed a few times at most, so a random nonce never repeats under its key.

use std::sync::Arc;

use cryptoki_sys::CKR_OBJECT_HANDLE_INVALID;
use prost::Message;
use strongroom_crypto::symmetric::{self, AeadKey};
use strongroom_vault::{
    AttributeFlags, ClientId, Handle, LoginId, Object, ObjectId, UserId, codec,
};
use strongroom_wire::{limits, message};
use zeroize::Zeroizing;

use crate::error::Error;
use crate::masking::mask;
use crate::masking::secrets::EpochSecrets;
use crate::sessions::objects::{ClientCopy, HandleAlias, SessionObject};

const FORMAT: u8 = 1;
const HEAD_BYTES: usize = 1 + 1 + 8;
const NONCE_BYTES: usize = 12;
const CONTEXT: &[u8] = b"strongroom session object 1\0";

/// The sealed content.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
struct SessionObjectPayload {
    #[prost(uint32, tag = "1")]
    owner: u32,
    /// The login that it was made under, 0 for none.
    #[prost(uint64, tag = "2")]
    login: u64,
    /// As the vault encodes it.
    #[prost(bytes = "vec", tag = "3")]
    meta: Vec<u8>,
    #[prost(message, optional, tag = "4")]
    content: Option<mask::MaskedPayload>,
    /// The token object that it has become; then there is nothing else.
    #[prost(uint64, optional, tag = "5")]
    alias: Option<u64>,
}

mask::opaque!(SessionObjectPayload);

/// The client, login and domain that a blob is bound to.
#[derive(Clone, Copy)]
pub(crate) struct SessionObjectOwner {
    pub(crate) client: ClientId,
    /// The login that the connection has.
    pub(crate) login: Option<LoginId>,
    /// The masking domain.
    pub(crate) domain: [u8; 16],
}

/// Seals session objects under the cluster's newest ticket key, and opens them under the key of their
/// epoch.
pub(crate) struct SessionObjectSealer(Arc<dyn EpochSecrets>);

impl SessionObjectSealer {
    pub(crate) fn new(secrets: Arc<dyn EpochSecrets>) -> Self {
        Self(secrets)
    }

    /// The newest epoch.
    pub(crate) fn epoch(&self) -> u64 {
        self.0.epoch()
    }

    /// Whether an object was sealed under a key that has been rotated away, so that no HSM opens it.
    pub(crate) fn is_lost(&self, given: &message::SessionObject) -> bool {
        let epoch = epoch_of(given);
        epoch.is_some_and(|epoch| epoch < self.epoch() && self.0.ticket(epoch).is_none())
    }

    /// Seals an object for its client.
    ///
    /// # Errors
    /// If the random generator fails.
    pub(crate) fn seal(
        &self,
        client: ClientId,
        domain: [u8; 16],
        kept: &ClientCopy,
    ) -> Result<message::SessionObject, Error> {
        let needs = match kept {
            ClientCopy::Object(kept) => kept.needs(),
            ClientCopy::Alias(alias) => alias.needs,
        };
        let (handle, version) = (kept.handle(), kept.version());
        let epoch = self.0.epoch();
        let holder = SessionObjectOwner { client, login: needs, domain };
        let key = self.key(epoch, holder, handle, version)?;
        let key = key.ok_or(Error::Bug("the current ticket key is missing"))?;
        let nonce: [u8; NONCE_BYTES] = crate::random()?;
        let body = encode(kept);
        let mut blob = vec![FORMAT, u8::from(needs.is_some())];
        blob.extend_from_slice(&epoch.to_be_bytes());
        let sealed = key.seal(nonce, &associated(&blob, kept.session()), &body);
        blob.extend_from_slice(&nonce);
        blob.extend_from_slice(&sealed);
        Ok(message::SessionObject { handle: handle.0, session: kept.session(), version, blob })
    }

    /// Opens a blob that a client gives back.
    ///
    /// # Errors
    /// CKR_OBJECT_HANDLE_INVALID if it is not this client's and login's, or was altered.
    pub(crate) fn open(
        &self,
        holder: SessionObjectOwner,
        given: &message::SessionObject,
    ) -> Result<ClientCopy, Error> {
        let foreign = || {
            let message =
                format!("session object {:#x} belongs to another client or login", given.handle);
            Error::caller(CKR_OBJECT_HANDLE_INVALID, message)
        };
        let (head, rest) = given.blob.split_first_chunk::<HEAD_BYTES>().ok_or_else(foreign)?;
        let [FORMAT, bound, epoch @ ..] = head else { return Err(foreign()) };
        let (nonce, sealed) = rest.split_first_chunk::<NONCE_BYTES>().ok_or_else(foreign)?;
        let login = match (bound, holder.login) {
            (0, _) => None,
            (1, Some(login)) => Some(login),
            _ => return Err(foreign()),
        };
        if given.blob.len() > limits::SESSION_OBJECT_BLOBS_BYTES_MAX {
            return Err(foreign());
        }
        let (epoch, holder) = (u64::from_be_bytes(*epoch), SessionObjectOwner { login, ..holder });
        let key =
            self.key(epoch, holder, Handle(given.handle), given.version)?.ok_or_else(foreign)?;
        let body =
            key.open(*nonce, &associated(head, given.session), sealed).map_err(|_| foreign())?;
        decode(login, given, body.as_bytes()).ok_or_else(foreign)
    }

    /// `None` if the epoch's key is not here.
    fn key(
        &self,
        epoch: u64,
        holder: SessionObjectOwner,
        handle: Handle,
        version: u64,
    ) -> Result<Option<AeadKey>, Error> {
        let Some(ticket) = self.0.ticket(epoch) else { return Ok(None) };
        let login = holder.login.map_or(0, |login| login.0);
        let info = [
            CONTEXT,
            &holder.domain,
            &login.to_be_bytes(),
            &holder.client.0,
            &handle.0.to_be_bytes(),
            &version.to_be_bytes(),
        ]
        .concat();
        Ok(Some(AeadKey::from_secret(&symmetric::derive(ticket.as_bytes(), &info))?))
    }
}

/// The epoch that an object claims.
pub(crate) fn epoch_of(given: &message::SessionObject) -> Option<u64> {
    let (head, _) = given.blob.split_first_chunk::<HEAD_BYTES>()?;
    let [FORMAT, _, epoch @ ..] = head else { return None };
    Some(u64::from_be_bytes(*epoch))
}

fn associated(head: &[u8], session: u64) -> Vec<u8> {
    [head, &session.to_be_bytes()].concat()
}

/// Encodes an object for sealing.
pub(crate) fn encode(kept: &ClientCopy) -> Zeroizing<Vec<u8>> {
    let body = match kept {
        ClientCopy::Object(kept) => SessionObjectPayload {
            owner: kept.object.owner.0,
            login: kept.login.map_or(0, |login| login.0),
            meta: codec::encode_meta(&kept.object.meta),
            content: Some(mask::encode(&kept.content)),
            alias: None,
        },
        ClientCopy::Alias(alias) => {
            SessionObjectPayload { alias: Some(alias.token.0), ..SessionObjectPayload::default() }
        }
    };
    Zeroizing::new(body.encode_to_vec())
}

/// Decodes an object sealed for `needs`; `None` if it is invalid.
pub(crate) fn decode(
    needs: Option<LoginId>,
    given: &message::SessionObject,
    body: &[u8],
) -> Option<ClientCopy> {
    let body = SessionObjectPayload::decode(body).ok()?;
    let handle = Handle(given.handle);
    if !handle.is_session() {
        return None;
    }
    let version = given.version;
    if let Some(token) = body.alias {
        let token = Handle(token);
        return (!token.is_session() && given.session == 0)
            .then_some(ClientCopy::Alias(HandleAlias { handle, token, version, needs }));
    }
    let meta = codec::decode_meta(&body.meta).ok()?;
    let content = mask::decode(body.content?).ok()?;
    let login = (body.login != 0).then_some(LoginId(body.login));
    let private = meta.flags.contains(AttributeFlags::PRIVATE);
    let sound = content.origin.allows(&meta)
        && !meta.flags.contains(AttributeFlags::TOKEN)
        && needs == if private { login } else { None };
    sound.then(|| {
        let owner = UserId(body.owner);
        ClientCopy::Object(Arc::new(SessionObject {
            object: Object {
                handle,
                id: ObjectId::default(),
                owner,
                version,
                created_ms: 0,
                link: None,
                meta,
            },
            session: given.session,
            login,
            content: Arc::new(content),
        }))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::masking::content::ObjectContent;
    use crate::masking::secrets::EngineSecrets;
    use cryptoki_sys::*;
    use strongroom_crypto::SecretBytes;
    use strongroom_vault::ObjectMetadata;
    use strongroom_vault::attributes::Attribute;

    const HOLDER: SessionObjectOwner =
        SessionObjectOwner { client: ClientId([1; 16]), login: Some(LoginId(7)), domain: [2; 16] };

    fn object_sealer(ticket: u8) -> SessionObjectSealer {
        SessionObjectSealer::new(Arc::new(EngineSecrets {
            masking: SecretBytes::new(vec![0; 32]),
            ticket: SecretBytes::new(vec![ticket; 32]),
        }))
    }

    fn object(flags: AttributeFlags) -> ClientCopy {
        let meta = ObjectMetadata {
            class: CKO_SECRET_KEY,
            key_type: Some(CKK_AES),
            flags: flags | AttributeFlags::SENSITIVE,
            label: b"label".to_vec(),
            ..ObjectMetadata::default()
        };
        let key = strongroom_crypto::generate_secret(CKK_AES, 32).unwrap();
        let note = Attribute { kind: 0x8000_0001, value: b"note".to_vec() };
        let content = ObjectContent::new(&meta, Some(key), vec![note]);
        ClientCopy::Object(Arc::new(SessionObject {
            object: Object {
                handle: Handle(Handle::SESSION_BIT | 5),
                created_ms: 0,
                link: None,
                id: ObjectId::default(),
                owner: UserId(3),
                version: 4,
                meta,
            },
            session: 9,
            login: HOLDER.login,
            content,
        }))
    }

    fn seal(kept: &ClientCopy) -> message::SessionObject {
        object_sealer(1).seal(HOLDER.client, HOLDER.domain, kept).unwrap()
    }

    fn opens(holder: SessionObjectOwner, given: &message::SessionObject) -> bool {
        match object_sealer(1).open(holder, given) {
            Ok(_) => true,
            Err(error) => {
                assert_eq!(error.ckr(), CKR_OBJECT_HANDLE_INVALID);
                false
            }
        }
    }

    #[test]
    fn what_was_sealed_opens_as_the_same_object() {
        for flags in [AttributeFlags::PRIVATE, AttributeFlags(0)] {
            let kept = object(flags);
            let (ClientCopy::Object(was), ClientCopy::Object(is)) =
                (&kept, &object_sealer(1).open(HOLDER, &seal(&kept)).unwrap())
            else {
                panic!("no object")
            };
            assert_eq!(was.object, is.object);
            assert_eq!((was.session, was.login), (is.session, is.login));
            assert!(mask::encode(&was.content) == mask::encode(&is.content));
        }
        let alias = HandleAlias {
            handle: Handle(Handle::SESSION_BIT | 5),
            token: Handle::FIRST,
            version: 2,
            needs: HOLDER.login,
        };
        let given = seal(&ClientCopy::Alias(alias));
        assert!(
            matches!(object_sealer(1).open(HOLDER, &given), Ok(ClientCopy::Alias(is)) if is == alias)
        );
    }

    #[test]
    fn a_private_object_opens_for_its_client_and_login_only() {
        let given = seal(&object(AttributeFlags::PRIVATE));
        assert!(opens(HOLDER, &given));
        assert!(!opens(SessionObjectOwner { client: ClientId([3; 16]), ..HOLDER }, &given));
        assert!(!opens(SessionObjectOwner { login: Some(LoginId(8)), ..HOLDER }, &given));
        assert!(!opens(SessionObjectOwner { login: None, ..HOLDER }, &given));
        assert!(!opens(SessionObjectOwner { domain: [3; 16], ..HOLDER }, &given));
        assert!(object_sealer(2).open(HOLDER, &given).is_err());
    }

    #[test]
    fn a_public_object_opens_for_its_client_with_any_login() {
        let given = seal(&object(AttributeFlags(0)));
        for login in [None, Some(LoginId(8))] {
            assert!(opens(SessionObjectOwner { login, ..HOLDER }, &given));
            assert!(!opens(
                SessionObjectOwner { client: ClientId([3; 16]), login, ..HOLDER },
                &given
            ));
        }
    }

    #[test]
    fn nothing_opens_with_a_bit_turned_or_cut_short() {
        for flags in [AttributeFlags::PRIVATE, AttributeFlags(0)] {
            let given = seal(&object(flags));
            for bit in 0..given.blob.len() * 8 {
                let mut changed = given.clone();
                changed.blob[bit / 8] ^= 1 << (bit % 8);
                assert!(!opens(HOLDER, &changed), "bit {bit}");
            }
            for length in 0..given.blob.len() {
                let blob = given.blob[..length].to_vec();
                assert!(!opens(HOLDER, &message::SessionObject { blob, ..given.clone() }));
            }
            for bit in 0..64 {
                let turned = |number: u64| number ^ (1 << bit);
                let blob = || given.blob.clone();
                let message::SessionObject { handle, session, version, .. } = given;
                for (handle, session, version) in [
                    (turned(handle), session, version),
                    (handle, turned(session), version),
                    (handle, session, turned(version)),
                ] {
                    let changed = message::SessionObject { handle, session, version, blob: blob() };
                    assert!(!opens(HOLDER, &changed));
                }
            }
        }
    }
}
