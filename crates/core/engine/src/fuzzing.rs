//! Entry points for the fuzz targets: decoders that in service see only bytes that were authenticated. An HSM that
//! restores a backup, or whose disk lies, must not fall over them either. The check under Valgrind uses some too.

use std::sync::Arc;

use prost::Message;
use strongroom_crypto::{Key, SecretBytes};
use strongroom_vault::attributes::Attribute;
use strongroom_vault::trust::IssuerKey;
use strongroom_vault::{
    ClientId, Handle, LoginId, Object, ObjectId, ObjectMetadata, PasswordVerifier, Role, UserId,
};
use strongroom_wire::message;

use crate::auth::password::{ParsedVerifier, PasswordHasher};
use crate::auth::ticket::{LoginClaim, TicketIssuer};
use crate::masking::content::ObjectContent;
use crate::masking::mask::{self, MaskedPayload, ObjectMasker};
use crate::masking::secrets::{EngineSecrets, EpochSecrets};
use crate::sessions::masked_objects::{self, SessionObjectOwner, SessionObjectSealer};
use crate::sessions::objects::{ClientCopy, SessionObject};
use crate::workload::{jwt::ParsedToken, key_set};

const DOMAIN: [u8; 16] = [1; 16];
const SESSION_HANDLE: u64 = Handle::SESSION_BIT | 5;

/// A ticket as a login gives it, under the key that [`check_ticket`] has.
#[must_use]
pub fn ticket(client_public_key: &[u8; 32]) -> Vec<u8> {
    let claim = LoginClaim {
        child: None,
        login: LoginId(9),
        user: UserId(3),
        role: Role::CryptoUser,
        client_key: *client_public_key,
    };
    tickets().issue(claim, &DOMAIN).unwrap_or_default()
}

/// Checks a ticket and its proof as given, and again with a fresh MAC, so that the claims are reached.
#[must_use]
pub fn check_ticket(ticket: &[u8], proof: &[u8], binding: &[u8; 32]) -> [bool; 2] {
    let authenticated = tickets().authenticate(&ticket[..ticket.len().saturating_sub(32)]);
    [ticket, &authenticated.unwrap_or_default()]
        .map(|ticket| tickets().check(ticket, proof, binding, ClientId([2; 16]), &DOMAIN).is_ok())
}

fn secrets() -> Arc<dyn EpochSecrets> {
    Arc::new(EngineSecrets {
        masking: SecretBytes::new(vec![4; 32]),
        ticket: SecretBytes::new(vec![3; 32]),
    })
}

fn tickets() -> TicketIssuer {
    TicketIssuer::new(secrets())
}

/// An object's body, as it is before it is masked.
#[must_use]
pub fn body(meta: &ObjectMetadata, key: Option<Key>, attributes: Vec<Attribute>) -> Vec<u8> {
    mask::encode(&ObjectContent::new(meta, key, attributes)).encode_to_vec()
}

/// Reads a body and gives it as this build would write it; `None` if it is malformed.
#[must_use]
pub fn read_body(bytes: &[u8]) -> Option<Vec<u8>> {
    let content = mask::decode(MaskedPayload::decode(bytes).ok()?).ok()?;
    Some(mask::encode(&content).encode_to_vec())
}

/// Whether a masked blob opens.
#[must_use]
pub fn unmasks(blob: &[u8], meta: &ObjectMetadata) -> bool {
    ObjectMasker::new(secrets()).unmask(&DOMAIN, ObjectId([5; 16]), meta, blob).is_ok()
}

/// A private session object's body of login 7, as it is before it is sealed for its client.
#[must_use]
pub fn session_object(
    meta: ObjectMetadata,
    key: Option<Key>,
    attributes: Vec<Attribute>,
) -> Vec<u8> {
    let content = ObjectContent::new(&meta, key, attributes);
    let (handle, owner) = (Handle(SESSION_HANDLE), UserId(3));
    let object = Object {
        handle,
        id: ObjectId::default(),
        owner,
        version: 1,
        created_ms: 0,
        link: None,
        meta,
    };
    let kept = SessionObject { object, session: 2, login: Some(LoginId(7)), content };
    masked_objects::encode(&ClientCopy::Object(Arc::new(kept))).to_vec()
}

/// Reads a session object's body and gives it as this build would write it; `None` if it is malformed.
#[must_use]
pub fn read_session_object(bytes: &[u8]) -> Option<Vec<u8>> {
    let given = |session| given(session, Vec::new());
    let kept = masked_objects::decode(Some(LoginId(7)), &given(2), bytes)
        .or_else(|| masked_objects::decode(None, &given(2), bytes))
        .or_else(|| masked_objects::decode(None, &given(0), bytes))?;
    Some(masked_objects::encode(&kept).to_vec())
}

/// Whether a session object's blob opens, for a client that none was sealed for.
#[must_use]
pub fn opens_session_object(blob: &[u8]) -> bool {
    let login = Some(LoginId(7));
    let holder = SessionObjectOwner { client: ClientId([2; 16]), login, domain: DOMAIN };
    SessionObjectSealer::new(secrets()).open(holder, &given(2, blob.to_vec())).is_ok()
}

fn given(session: u64, blob: Vec<u8>) -> message::SessionObject {
    message::SessionObject { handle: SESSION_HANDLE, session, version: 1, blob }
}

/// The point inside CKA_EC_POINT.
#[must_use]
pub fn ec_point(value: &[u8], field_bytes: usize) -> Option<&[u8]> {
    crate::keys::der::ec_point(value, field_bytes)
}

/// A DER OCTET STRING.
#[must_use]
pub fn octet_string(content: &[u8]) -> Vec<u8> {
    crate::keys::der::octet_string(content)
}

/// The cost of checking a stored password verifier, in KiB of memory times passes; `None` if it is damaged.
#[must_use]
pub fn verifier_cost(verifier: &[u8]) -> Option<u64> {
    ParsedVerifier::parse(&PasswordVerifier(verifier.to_vec())).ok().map(|stored| stored.cost())
}

/// Whether `given` is accepted after `password` was set, at the lowest cost.
#[must_use]
pub fn check_password(password: &[u8], given: &[u8], fips_mode: bool) -> Option<bool> {
    let cost = crate::PasswordCost { memory_kib: 8, passes: 1, iterations: 1 };
    let hasher = PasswordHasher::new(cost, fips_mode, Default::default());
    let permit = hasher.permit(strongroom_vault::UserId(0)).ok()?;
    permit.matches(given, &permit.verifier(password).ok()?).ok()
}

/// The keys in an issuer's file.
#[must_use]
pub fn issuer_keys(file: &[u8]) -> Option<Vec<IssuerKey>> {
    key_set::IssuerKeySet::parse(file, strongroom_vault::LEVEL).ok().map(|set| set.keys)
}

/// If a token is well-formed: whether one of the keys has signed it, and whether its claims hold.
#[must_use]
pub fn check_token(
    token: &[u8],
    keys: &[IssuerKey],
    audience: &str,
    now_ms: u64,
) -> Option<[bool; 2]> {
    let token = ParsedToken::parse(token).ok()?;
    Some([
        keys.iter().any(|key| token.is_signed_by(key)),
        token.claims.check(audience, now_ms).is_ok(),
    ])
}
