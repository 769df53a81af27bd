//! Keys and users for a clone of this cluster, and from one.
//!
//! In: a key or a user, and which masking keys the other cluster has. Out: a *parcel* that HSMs with one of these keys
//! open, for that cluster alone and ten minutes; and on the other side the key or the user, with all its settings. A
//! parcel reveals nothing to its carrier, and never gives a key more rights than it had.
//!
//! A parcel is a head ([`FORMAT`]; the masking key's fingerprint, 16 bytes; a random salt, 16 bytes), a nonce
//! of 12 bytes, and AES-256-GCM's ciphertext and tag of an encoded [`ReplicationPayload`] with the head as associated
//! data. The key is HKDF-SHA256 of the masking key over the masking domain and the salt.
//!
//! A cluster of appliances only does not replicate. It seals a rescue's parcel under its ticket key instead, which is in
//! no backup: root on a clone has the masking key, and could read or forge the parcel.

use std::collections::{BTreeMap, BTreeSet};

use cryptoki_sys::*;
use prost::Message;
use strongroom_audit::uses::NO_MECHANISM;
use strongroom_crypto::SecretBytes;
use strongroom_crypto::symmetric::{self, AeadKey};
use strongroom_vault::attributes::bip32::CKA_STRONGROOM_ANCESTORS;
use strongroom_vault::level::{LINKS_KEY_PARTS, REPLICATION_HAS_QUORUM};
use strongroom_vault::lifecycle::LifecycleCommand;
use strongroom_vault::quorum::{Service, TOKEN_SECONDS_MAX};
use strongroom_vault::requests::QuorumScope;
use strongroom_vault::rules::{KeyPolicy, KeyVersion, Rules};
use strongroom_vault::{
    Action, AttributeFlags, Command, Handle, KeyPermissions, NewObject, Object, ObjectId,
    ObjectMetadata, Outcome, PasswordVerifier, Refusal, Role, Signer, State, User, codec,
};
use strongroom_wire::limits;
use strongroom_wire::message::{
    self, ExtractMasked, InsertMasked, MaskedReply, MaskingKeysReply, ObjectReply,
};
use zeroize::{Zeroize, Zeroizing};

use crate::audit::KeyOperation;
use crate::auth::login::wire_role;
use crate::auth::quorum::key_access;
use crate::auth::users::user_name;
use crate::connection::Connection;
use crate::engine::Engine;
use crate::error::{Error, bail};
use crate::keys::links::public_key_hash;
use crate::keys::objects::VisibleObject;
use crate::keys::rescue::RescueBody;
use crate::masking::content::ObjectContent;
use crate::masking::mask::{self, opaque};

const FORMAT: u8 = 1;
const FINGERPRINT_BYTES: usize = 16;
const SALT_BYTES: usize = 16;
const HEAD_BYTES: usize = 1 + FINGERPRINT_BYTES + SALT_BYTES;
const NONCE_BYTES: usize = 12;
const CONTEXT: &[u8] = b"strongroom parcel for a clone 1\0";
const FINGERPRINT_CONTEXT: &[u8] = b"strongroom masking key fingerprint 1\0";
/// A parcel's lifetime, and the largest difference between two clusters' clocks, in milliseconds.
const AGE_MS_MAX: u64 = 600_000;
/// That of a rescue's parcel, which waits for a quorum token.
const RESCUE_AGE_MS_MAX: u64 = TOKEN_SECONDS_MAX as u64 * 1000;
/// Objects looked at before the state may change again.
const SCANNED_MAX: usize = 4096;

/// The sealed content.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub(super) struct ReplicationPayload {
    /// The destination cluster.
    #[prost(string, tag = "1")]
    pub(super) cluster_id: String,
    #[prost(uint64, tag = "2")]
    pub(super) time_ms: u64,
    #[prost(message, optional, tag = "3")]
    pub(super) key: Option<KeyBody>,
    #[prost(message, optional, tag = "4")]
    pub(super) user: Option<UserBody>,
    /// In place of `key`: all its versions, oldest first.
    #[prost(message, repeated, tag = "5")]
    pub(super) versions: Vec<KeyBody>,
    #[prost(message, optional, tag = "6")]
    pub(super) rescue: Option<RescueBody>,
}

#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub(super) struct KeyBody {
    #[prost(bytes = "vec", tag = "1")]
    id: Vec<u8>,
    /// The metadata in the vault's encoding.
    #[prost(bytes = "vec", tag = "2")]
    meta: Vec<u8>,
    #[prost(message, optional, tag = "3")]
    content: Option<mask::MaskedPayload>,
    /// The owner's name.
    #[prost(string, tag = "4")]
    owner: String,
    #[prost(message, optional, tag = "5")]
    access: Option<message::KeyAccess>,
    /// Its policy and tags, as the vault encodes them.
    #[prost(bytes = "vec", tag = "6")]
    rules: Vec<u8>,
    /// The same with the key's policy apart from this version's. In `rules` they are one, which any destination enforces.
    #[prost(bytes = "vec", tag = "7")]
    version_rules: Vec<u8>,
}

#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub(super) struct UserBody {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(int32, tag = "2")]
    role: i32,
    #[prost(bytes = "vec", tag = "3")]
    verifier: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    signer: Vec<u8>,
    #[prost(bool, tag = "5")]
    mfa: bool,
    #[prost(bool, tag = "6")]
    quorum: bool,
}

impl Drop for UserBody {
    fn drop(&mut self) {
        self.verifier.zeroize();
    }
}

opaque!(ReplicationPayload, KeyBody, UserBody);

/// Who can open a cluster's parcels.
#[derive(Clone, Copy)]
pub(super) struct ParcelScope {
    domain: [u8; 16],
    excludes_clones: bool,
}

impl ParcelScope {
    pub(super) fn of(state: &State) -> Self {
        Self { domain: state.masking_domain(), excludes_clones: state.requires_appliances() }
    }
}

impl Connection {
    pub(crate) fn masking_keys(&mut self) -> Result<message::Outcome, Error> {
        self.require_cloudhsm("only CloudHSM clusters support replication")?;
        self.view(|_, who| who.user().map(drop).ok_or_else(Error::not_logged_in))?;
        self.read_state(State::check_may_replicate)?;
        let (scope, cluster_id) =
            self.read_state(|state| (ParcelScope::of(state), state.cluster_id().to_owned()));
        let keys = self.engine.masking.fingerprints(scope);
        let fingerprints = keys.into_values().map(Vec::from).collect();
        Ok(message::Outcome::MaskingKeys(MaskingKeysReply { fingerprints, cluster_id }))
    }

    pub(crate) fn extract_masked(
        &mut self,
        request: &ExtractMasked,
    ) -> Result<message::Outcome, Error> {
        self.require_cloudhsm("only CloudHSM clusters support replication")?;
        let mut result = self.extracted(request);
        if request.handle != 0 && result.is_ok() {
            let key = Handle(request.handle);
            let others = self.read_state(|state| Vec::from_iter(state.other_versions(key)));
            for version in others.into_iter().filter(|_| request.all_versions).chain([key]) {
                result = self.record(KeyOperation::Export, version.0, NO_MECHANISM, result);
            }
        }
        let handles = if request.handle == 0 { Vec::new() } else { vec![request.handle] };
        self.export_event("extract-masked", handles, &result);
        result
    }

    fn extracted(&mut self, request: &ExtractMasked) -> Result<message::Outcome, Error> {
        let quorums = self.source_quorums(Handle(request.handle))?;
        self.read_state(State::check_may_replicate)?;
        let mut body = ReplicationPayload {
            cluster_id: request.cluster_id.clone(),
            time_ms: (self.engine.clock)(),
            ..ReplicationPayload::default()
        };
        let versions_left_out = match request.handle {
            0 => {
                body.user = Some(self.user_body(request)?);
                Vec::new()
            }
            handle => self.add_key(&mut body, Handle(handle), request.all_versions)?,
        };
        let scope = self.read_state(ParcelScope::of);
        let masked = self.engine.masking.pack(scope, &request.fingerprints, &body)?;
        if masked.len() > limits::DATA_BYTES_MAX {
            bail!(CKR_DATA_LEN_RANGE, "the key is too long to be replicated");
        }
        // Last, so that a failure does not spend the token.
        if let Some(requested) = &mut self.request.requested {
            quorums.iter().for_each(|scope| requested.expect_quorum(*scope));
        }
        for QuorumScope { service, key } in quorums {
            self.require_approval(service, "source", "--approval")?;
            self.use_approval(service, key)?;
        }
        Ok(message::Outcome::Masked(MaskedReply {
            masked,
            versions_left_out,
            has_all_versions: request.all_versions,
        }))
    }

    /// The quorums that the caller needs to replicate a key, or for handle 0 a user. The destination may be an old copy
    /// that one person controls, so its quorum values protect nothing.
    fn source_quorums(&mut self, handle: Handle) -> Result<Vec<QuorumScope>, Error> {
        let admins = self.needs_admin_quorum()?.then(|| QuorumScope::of_admins(Service::User));
        if handle == Handle(0) {
            return Ok(Vec::from_iter(admins));
        }
        let service = Service::KeyManagement;
        let (_, key) = self.look_up(handle, |state, who, object| {
            let key = state.quorum_key(service, object);
            Ok(key.filter(|key| who.role() != Some(Role::Admin) || state.has_named_approvers(*key)))
        })?;
        // The key's comes first: an admin's quorum takes whichever token is left.
        Ok(key.map(|key| QuorumScope { service, key }).into_iter().chain(admins).collect())
    }

    /// Whether the caller is an admin who needs the `user` quorum. Fails if the level is too low to spend its token.
    fn needs_admin_quorum(&mut self) -> Result<bool, Error> {
        self.view(|state, who| {
            let needed =
                who.role() == Some(Role::Admin) && state.needs_quorum(Service::User, Handle(0));
            if needed {
                state.require_level(REPLICATION_HAS_QUORUM)?;
            }
            Ok(needed)
        })
    }

    /// Refuses a request without an approval, and names the cluster that needs one.
    fn require_approval(&self, service: Service, side: &str, option: &str) -> Result<(), Error> {
        if !self.request.approvals.is_empty() || self.request.requested.is_some() {
            return Ok(());
        }
        let Refusal { ckr, message } = service.lacking();
        let name = if service.is_of_key() { "key-management" } else { "user" };
        bail!(ckr, "{message}: pass a signed `{name}` token of the {side} cluster with {option}");
    }

    /// Adds a key, or all its versions, to a parcel. Returns the numbers of the versions that it leaves out.
    fn add_key(
        &mut self,
        body: &mut ReplicationPayload,
        handle: Handle,
        all_versions: bool,
    ) -> Result<Vec<u32>, Error> {
        let key = self.key_body(handle, &body.cluster_id, all_versions)?;
        let (mut others, is_newest) = self.read_state(|state| {
            let others = state.other_versions(handle).map(|it| (state.version(it), it));
            (Vec::from_iter(others), state.is_newest_version(handle))
        });
        others.reverse();
        if !all_versions {
            body.key = Some(key);
            return Ok(others.into_iter().map(|(number, _)| number).collect());
        }
        // An older version's quorum may have approvers who were removed since.
        if !is_newest {
            bail!("to replicate all versions of a key, select its newest one");
        }
        for (_, other) in others {
            body.versions.push(self.key_body(other, &body.cluster_id, true)?);
        }
        body.versions.push(key);
        Ok(Vec::new())
    }

    fn key_body(
        &mut self,
        handle: Handle,
        destination: &str,
        keeps_version: bool,
    ) -> Result<KeyBody, Error> {
        let VisibleObject::Token(object) = self.object(handle)? else {
            bail!("a session key can't be replicated: use a token key");
        };
        // An admin sees every key, and may have any replicated, as CloudHSM's do.
        let (owner, access, rules) = self.view(|state, who| {
            if who.role() != Some(Role::Admin) {
                state.authorise(who, &Action::Own(&object))?;
            }
            if state.has_guarded_ancestor(&object.meta) {
                bail!(
                    CKR_ACTION_PROHIBITED,
                    "the key has an ancestor's quorum or policy: replicate that key, and derive this one there"
                );
            }
            if !object.meta.flags.contains(AttributeFlags::DESTROYABLE) && state.is_held(&object) {
                bail!(
                    CKR_ACTION_PROHIBITED,
                    "the key belongs to a KMS key or a KMIP object, and no gateway would find its copy: use `strongroom backup rescue`"
                );
            }
            // The owner could destroy the key and insert it again, with a new count.
            if destination == state.cluster_id() {
                state.check_count_may_restart(object.handle)?;
            }
            let access = key_access(state, object.handle);
            // The copy does not rotate by itself.
            let mut rules = state.rules(object.handle).cloned().unwrap_or_default();
            (rules.rotate_every_s, rules.rotate_at_ms, rules.key_created_ms) = (0, 0, None);
            let only = KeyVersion { first: handle, number: 1, replaced: false };
            rules.version = keeps_version.then(|| rules.version.unwrap_or(only));
            let owner = user_name(state, object.owner).unwrap_or_default();
            Ok((owner, access, rules))
        })?;
        let content = VisibleObject::Token(object.clone()).content(self)?;
        let Object { id, mut meta, handle: _, owner: _, version: _, created_ms: _, link: _ } =
            *object;
        // Its handles mean other keys in the destination.
        meta.more.remove(&CKA_STRONGROOM_ANCESTORS);
        Ok(KeyBody {
            id: id.0.to_vec(),
            meta: codec::encode_meta(&meta),
            content: Some(mask::encode(&content)),
            owner,
            access: Some(access),
            version_rules: if keeps_version { codec::encode_rules(&rules) } else { Vec::new() },
            rules: codec::encode_rules(&Rules {
                policy: rules.effective_policy(),
                key_policy: KeyPolicy::default(),
                ..rules
            }),
        })
    }

    fn user_body(&mut self, request: &ExtractMasked) -> Result<UserBody, Error> {
        let role = self.requested_role(request.role)?;
        self.view(|state, who| {
            state.authorise(who, &Action::ManageUsers)?;
            let user = state.user_by_name(&request.user).filter(|user| user.role == role);
            let unknown = || Error::arguments("there is no user with this name and role");
            // The destination gives its own number, and counts failures and epochs itself. No program has used a previous
            // password there. A key on a curve is registered with each cluster.
            let User {
                name,
                role,
                verifier,
                signer,
                id: _,
                failures: _,
                open_charges: _,
                epoch: _, previous: _, curve_key: _, kit_unlock_ms: _, kit_key_ms: _, cap_percent: _,
            } = user.cloned().ok_or_else(unknown)?;
            let verifier = verifier.ok_or_else(|| {
                Error::arguments("cannot replicate a user that has no password: it is built in, or its password is disabled")
            })?;
            let Signer { public_key, mfa, quorum } =
                signer.unwrap_or(Signer { public_key: Vec::new(), mfa: false, quorum: false });
            Ok(UserBody {
                name,
                role: wire_role(role).into(),
                verifier: verifier.0.clone(),
                signer: public_key,
                mfa,
                quorum,
            })
        })
    }

    /// Takes a parcel in. The answer is the key's new handle, or nothing for a user.
    pub(crate) fn insert_masked(
        &mut self,
        request: &InsertMasked,
    ) -> Result<Option<message::Outcome>, Error> {
        self.require_cloudhsm("only CloudHSM clusters support replication")?;
        match self.remembered()? {
            Some(Outcome::Created(made)) if made.len() == 1 => {
                return crate::keys::create::object_reply(&made).map(Some);
            }
            Some(Outcome::Created(_)) => return Err(Error::sequence_reused()),
            Some(_) => return Ok(None),
            None => {}
        }
        let (scope, cluster_id) =
            self.read_state(|state| (ParcelScope::of(state), state.cluster_id().to_owned()));
        let (domain, body) = (scope.domain, self.engine.masking.unpack(scope, &request.masked)?);
        if let Some(rescue) = &body.rescue {
            self.bind_rescue(rescue);
        }
        let age_ms = (self.engine.clock)().abs_diff(body.time_ms);
        let is_old = age_ms > if body.rescue.is_some() { RESCUE_AGE_MS_MAX } else { AGE_MS_MAX };
        // A request for it was filed while it was new, and has an expiry of its own.
        if body.cluster_id != cluster_id || (is_old && !self.has_filed_request()?) {
            bail!(
                "the replicated data is for another cluster, or older than ten minutes: check the \
             clocks and replicate again"
            );
        }
        match body {
            ReplicationPayload { key: Some(key), .. } => {
                self.insert_key(&domain, vec![key]).map(Some)
            }
            ReplicationPayload { user: Some(user), .. } => self.insert_user(&user).map(|()| None),
            ReplicationPayload { rescue: Some(rescue), .. } => {
                self.insert_rescued(&domain, rescue).map(|()| None)
            }
            ReplicationPayload { versions, .. } => self.insert_key(&domain, versions).map(Some),
        }
    }

    /// Inserts a key, or those of its versions that this cluster lacks.
    fn insert_key(
        &mut self,
        domain: &[u8; 16],
        bodies: Vec<KeyBody>,
    ) -> Result<message::Outcome, Error> {
        let ids = bodies.iter().filter_map(|body| ObjectId::from_slice(&body.id)).collect();
        let holders = self.engine.holders_of(&ids);
        let existing = bodies.iter().rev().find_map(|body| {
            let number = codec::decode_rules(&body.rules).ok()?.version.map_or(1, |it| it.number);
            Some((*holders.get(&ObjectId::from_slice(&body.id)?)?, number))
        });
        if let Some(key) =
            self.read_state(|state| holders.values().find(|it| state.object(**it).is_none()))
        {
            bail!(
                CKR_FUNCTION_FAILED,
                "the destination cluster keeps this key as the deleted key {:#018x}: use `key undelete` there",
                key.0
            );
        }
        let missing =
            bodies.into_iter().filter(|body| holders.keys().all(|id| id.0[..] != body.id));
        let mut versions =
            missing.map(|body| self.replica(domain, body)).collect::<Result<Vec<_>, _>>()?;
        let command = match (versions.pop(), existing) {
            (None, Some((key, _))) => {
                bail!(
                    CKR_FUNCTION_FAILED,
                    "the destination cluster has this key already: {:#018x}",
                    key.0
                )
            }
            (None, None) => {
                return Err(Error::Damaged("the replicated data holds neither a key nor a user"));
            }
            (Some((object, access, rules)), _) if rules.version.is_none() => {
                Command::InsertObject { object, access, rules: Box::new(rules) }
            }
            (Some(newest), _) => {
                self.check_lifecycle()?;
                versions.push(newest);
                LifecycleCommand::InsertVersions { existing, versions }.into()
            }
        };
        if self.needs_admin_quorum()? {
            self.require_approval(Service::User, "destination", "--destination-approval")?;
        }
        match self.change(command)? {
            Outcome::Created(made) if made.len() == 1 => {
                Ok(message::Outcome::Object(ObjectReply { handle: made[0].0 }))
            }
            _ => Err(Error::sequence_reused()),
        }
    }

    /// A parcel's key, with this cluster's users and under its masking key.
    fn replica(
        &mut self,
        domain: &[u8; 16],
        body: KeyBody,
    ) -> Result<(NewObject, KeyPermissions, Rules), Error> {
        const DAMAGED: Error = Error::Damaged("the replicated key is malformed");
        let id = ObjectId::from_slice(&body.id).ok_or(DAMAGED)?;
        let meta: ObjectMetadata = codec::decode_meta(&body.meta).map_err(|_| DAMAGED)?;
        let content: ObjectContent = mask::decode(body.content.ok_or(DAMAGED)?)?;
        if !content.origin.allows(&meta) {
            return Err(DAMAGED);
        }
        self.check_new_kind(&meta, content.key.as_ref())?;
        let has_key_policies =
            !body.version_rules.is_empty() && self.read_state(State::level) >= LINKS_KEY_PARTS;
        let rules = if has_key_policies { &body.version_rules } else { &body.rules };
        let rules = codec::decode_rules(rules).map_err(|_| DAMAGED)?;
        let given = body.access.unwrap_or_default();
        let approvers = self.named_approvers(given.approvers)?;
        if let Some(requested) = &mut self.request.requested {
            let label = String::from_utf8_lossy(&meta.label);
            requested.add_detail(format!("it holds the key {label:.100?}"));
        }
        let (owner, access) = self.view(|state, _| {
            let user = |name: &String| {
                let user = state.user_by_name(name).filter(|user| user.role == Role::CryptoUser);
                user.map(|user| user.id).ok_or_else(|| {
                    Error::arguments(format!(
                        "{name} owns or shares the key, but is not a crypto user of the destination cluster: \
                         replicate the user first"
                    ))
                })
            };
            let shared = given.shared_users.iter().map(user).collect::<Result<_, _>>()?;
            let (manage_quorum, use_quorum) = (given.manage_quorum, given.use_quorum);
            Ok((user(&body.owner)?, KeyPermissions { shared, manage_quorum, use_quorum, approvers, ..KeyPermissions::default() }))
        })?;
        let blob = self.engine.masking.mask(domain, id, &content)?;
        let public_key = public_key_hash(&meta, &content);
        Ok((NewObject { id, owner, meta, public_key, blob }, access, rules))
    }

    fn insert_user(&mut self, body: &UserBody) -> Result<(), Error> {
        let role = self.requested_role(body.role)?;
        self.may(&Action::ManageUsers)?;
        if self.read_state(|state| state.needs_quorum(Service::User, Handle(0))) {
            self.require_approval(Service::User, "destination", "--destination-approval")?;
        }
        let signer = (!body.signer.is_empty()).then(|| Signer {
            public_key: body.signer.clone(),
            mfa: body.mfa,
            quorum: body.quorum,
        });
        let verifier = PasswordVerifier(body.verifier.clone());
        if let Some(requested) = &mut self.request.requested {
            let kind = if role == Role::Admin { "the admin" } else { "the user" };
            requested.add_detail(format!(
                "it creates {kind} {} with the password and RSA key that it has there",
                body.name
            ));
        }
        self.change(Command::InsertUser { name: body.name.clone(), role, verifier, signer })?;
        Ok(())
    }
}

impl Engine {
    /// The live and deleted objects with these identities, which a clone's objects keep.
    fn holders_of(&self, ids: &BTreeSet<ObjectId>) -> BTreeMap<ObjectId, Handle> {
        let (mut holders, mut after) = (BTreeMap::new(), Handle(0));
        loop {
            let state = self.replicator.state().read();
            let objects: Vec<&Object> =
                state.stored_objects_after(after).take(SCANNED_MAX).collect();
            let Some(last) = objects.last() else { return holders };
            after = last.handle;
            holders.extend(
                objects.iter().filter(|it| ids.contains(&it.id)).map(|it| (it.id, it.handle)),
            );
        }
    }
}

impl mask::ObjectMasker {
    /// Fingerprints of this HSM's keys for parcels, by epoch.
    pub(super) fn fingerprints(
        &self,
        scope: ParcelScope,
    ) -> BTreeMap<u64, [u8; FINGERPRINT_BYTES]> {
        let fingerprint = |epoch| {
            let key = self.parcel_secret(scope, epoch)?;
            let info = [FINGERPRINT_CONTEXT, &scope.domain].concat();
            let hash = symmetric::derive(key.as_bytes(), &info);
            Some((epoch, *hash.as_bytes().first_chunk()?))
        };
        (1..=self.newest_epoch()).filter_map(fingerprint).collect()
    }

    /// Seals a parcel under the newest key that both clusters have.
    pub(super) fn pack(
        &self,
        scope: ParcelScope,
        theirs: &[Vec<u8>],
        body: &ReplicationPayload,
    ) -> Result<Vec<u8>, Error> {
        let ours = self.fingerprints(scope);
        let common =
            ours.iter().rev().find(|(_, ours)| theirs.iter().any(|key| key[..] == ours[..]));
        let (&epoch, fingerprint) = common.ok_or_else(|| {
            Error::caller(
                CKR_KEY_NOT_WRAPPABLE,
                "The clusters have no masking key in common: neither was created from a backup of the other, or \
                 one replaced its keys when an HSM left. Wrap the key instead",
            )
        })?;
        let salt: [u8; SALT_BYTES] = crate::random()?;
        let nonce: [u8; NONCE_BYTES] = crate::random()?;
        let head = [&[FORMAT], &fingerprint[..], &salt].concat();
        let key = self.parcel_key(epoch, scope, &salt)?;
        let sealed = key.seal(nonce, &head, &Zeroizing::new(body.encode_to_vec()));
        Ok([&head[..], &nonce, &sealed].concat())
    }

    fn unpack(&self, scope: ParcelScope, parcel: &[u8]) -> Result<ReplicationPayload, Error> {
        let unclear =
            || Error::arguments("the replicated data does not come from a clone of this cluster");
        let (head, rest) = parcel.split_first_chunk::<HEAD_BYTES>().ok_or_else(unclear)?;
        let [FORMAT, names @ ..] = head else { return Err(unclear()) };
        let (fingerprint, salt) = names.split_at(FINGERPRINT_BYTES);
        let (nonce, sealed) = rest.split_first_chunk::<NONCE_BYTES>().ok_or_else(unclear)?;
        let ours = self.fingerprints(scope);
        let epoch = ours.iter().find(|(_, ours)| ours[..] == *fingerprint).map(|(epoch, _)| *epoch);
        let key = self.parcel_key(epoch.ok_or_else(unclear)?, scope, salt)?;
        let body = key.open(*nonce, head, sealed).map_err(|_| unclear())?;
        ReplicationPayload::decode(body.as_bytes()).map_err(|_| unclear())
    }

    fn parcel_key(&self, epoch: u64, scope: ParcelScope, salt: &[u8]) -> Result<AeadKey, Error> {
        let masking = self.parcel_secret(scope, epoch).ok_or(Error::Bug("no such masking key"))?;
        let info = [CONTEXT, &scope.domain, salt].concat();
        Ok(AeadKey::from_secret(&symmetric::derive(masking.as_bytes(), &info))?)
    }

    fn parcel_secret(&self, scope: ParcelScope, epoch: u64) -> Option<SecretBytes> {
        if scope.excludes_clones { self.ticket_secret(epoch) } else { self.secret(epoch) }
    }
}
