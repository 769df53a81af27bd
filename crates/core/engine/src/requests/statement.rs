//! Writes the statement that approvers read and sign.

use std::collections::BTreeSet;

use prost::Message;
use strongroom_crypto::{Hash, Hasher};
use strongroom_files::hex;
use strongroom_pki::SignedContent;
use strongroom_vault::guard::{AttackGuard, is_enforced};
use strongroom_vault::requests::{QuorumScope, RequestTerms};
use strongroom_vault::{AttributeFlags, Command, Handle, Object, Principal, State};
use strongroom_wire::frame::FrameMessage as _;
use strongroom_wire::limits::{REQUEST_CONTENT_BYTES_MAX, REQUEST_SECONDS_DEFAULT};
use strongroom_wire::message::{
    CONTENT_DETAIL, Operation, PROGRAM_DETAIL, RequestInput, RequestKey, RequestQuorum,
    RequestStatement,
};

use super::RequestedOperation;
use super::arguments::InputKind;
use crate::auth::login::wire_role;
use crate::auth::quorum::key_access;
use crate::connection::Connection;
use crate::error::{Error, bail};
use crate::keys::objects::VisibleObject;
use crate::workload::management::binding_info;

/// SHA-512 with its DigestInfo has 83 bytes.
const DIGEST_BYTES_MAX: usize = 128;
/// The most deleted keys that one request names.
const DELETED_KEYS_MAX: usize = 64;

impl Connection {
    /// The terms of a new request for the running operation, which names `keys`.
    pub(super) fn new_terms(
        &mut self,
        scopes: &BTreeSet<QuorumScope>,
        keys: &[VisibleObject],
        command: &Command,
    ) -> Result<RequestTerms, Error> {
        let is_unique = is_enforced(AttackGuard::RequestIdentity);
        let salt: [u8; 16] = if is_unique { crate::random()? } else { [0; 16] };
        let mut described = Vec::new();
        for (handle, key) in self.requested()?.arguments.handles.clone().into_iter().zip(keys) {
            let content = key.content(self)?;
            let public_key = content.key.as_ref().and_then(|key| key.to_spki());
            let public_key_sha256 =
                public_key.map(|it| Hash::Sha256.digest(&it)).unwrap_or_default();
            described.push(RequestKey {
                public_key_sha256,
                ..self.read_state(|state| describe_key(state, handle, key.record()))
            });
        }
        let (created_ms, engine) = ((self.engine.clock)(), self.engine.clone());
        let requested = self
            .request
            .requested
            .take()
            .ok_or(Error::Bug("the operation came without a request"))?;
        let RequestedOperation { intent, arguments, mut details, .. } = *requested;
        let seconds =
            Some(intent.lifetime_seconds).filter(|it| *it > 0).unwrap_or(REQUEST_SECONDS_DEFAULT);
        let (expires_ms, arguments_hash) =
            (created_ms + u64::from(seconds) * 1000, arguments.hash(&salt, keys));
        if arguments.hides_parameter {
            details.push("the mechanism's parameter is too long to show".to_owned());
        }
        if !arguments.password.is_empty() {
            details.push(
                "the requester has chosen the password, and so can log in with it".to_owned(),
            );
        }
        details.extend(intent.is_of_program.then(|| PROGRAM_DETAIL.to_owned()));
        let input =
            arguments.input.map(|(data, kind)| describe_input(&data, kind, &salt, &mut details));
        let mut statement = RequestStatement {
            nonce: salt.to_vec(),
            created_ms,
            expires_ms,
            reason: intent.reason,
            action: arguments.action.to_owned(),
            user: arguments.user,
            operation: arguments.shown.to_payload(),
            arguments_hash: arguments_hash.to_vec(),
            input,
            keys: described,
            details,
            ..RequestStatement::default()
        };
        let effects = self.view(|state, who| {
            let user =
                who.user().and_then(|user| state.user(user)).ok_or_else(Error::not_logged_in)?;
            (statement.requester, statement.role) =
                (user.name.clone(), wire_role(user.role).into());
            statement.cluster_id =
                if is_unique { state.cluster_id().to_owned() } else { String::new() };
            add_quorums(&mut statement, state, scopes);
            if let Some(operation) = &arguments.shown.operation {
                add_targets(&mut statement, state, who, operation)?;
            }
            add_origins(&mut statement, state);
            let effects = state.effects(who, command)?;
            statement.details.extend(super::effects::describe(state, command, &effects));
            Ok(state.approved_effects(&effects))
        })?;
        let password = Some(&arguments.password).filter(|it| !it.is_empty());
        let password =
            password.map(|it| engine.passwords.permit(self.user_id())?.verifier(it)).transpose()?;
        let statement = statement.encode_to_vec();
        Ok(RequestTerms {
            statement,
            salt,
            arguments_hash,
            password,
            scopes: scopes.clone(),
            removed_users: self.read_state(|state| state.users_removed_by(command)),
            expires_ms,
            effects,
        })
    }
}

fn add_quorums(statement: &mut RequestStatement, state: &State, scopes: &BTreeSet<QuorumScope>) {
    for &QuorumScope { service, key } in scopes {
        let required = state.approvals_required(service, key);
        statement.quorums.push(RequestQuorum {
            service: service as i32,
            handle: key.0,
            required,
            ..RequestQuorum::default()
        });
        if let Some(object) =
            state.object(key).filter(|_| statement.keys.iter().all(|it| it.handle != key.0))
        {
            statement.keys.push(describe_key(state, key.0, object));
        }
        let named = key_access(state, key).approvers;
        if scopes.len() <= 2 && !named.is_empty() {
            let named = named.iter().map(|it| {
                format!("{} (key sha256:{})", it.user, hex(&Hash::Sha256.digest(&it.public_key)))
            });
            statement.details.push(format!(
                "the approvers of key {:#018x} are {}",
                key.0,
                Vec::from_iter(named).join(", ")
            ));
        }
    }
}

fn add_origins(statement: &mut RequestStatement, state: &State) {
    for RequestKey { handle, .. } in &statement.keys {
        if let Some(transfer) = state.rules(Handle(*handle)).and_then(|it| it.transfer.as_ref()) {
            let time = strongroom_pki::calendar::extended_time(transfer.time_ms / 1000);
            statement
                .details
                .push(format!("{} owned key {handle:#018x} until {time}", transfer.from));
        }
    }
}

/// Adds what an operation names only by a number.
fn add_targets(
    statement: &mut RequestStatement,
    state: &State,
    who: &Principal,
    operation: &Operation,
) -> Result<(), Error> {
    let deleted = match operation {
        Operation::UndeleteKeys(it) => &it.ids[..],
        Operation::PurgeKeys(it) => &it.ids,
        Operation::RemoveBinding(it) => {
            let Some(info) = state
                .bindings()
                .find(|binding| binding.id == it.id)
                .map(|it| binding_info(state, it))
            else {
                bail!("there is no binding {}: see `user binding list`", it.id);
            };
            statement.details.push(format!("it lets {:?} log in as {}", info.subject, info.user));
            &[]
        }
        _ => &[],
    };
    if deleted.len() > DELETED_KEYS_MAX {
        bail!(
            "a request can name up to {DELETED_KEYS_MAX} deleted keys: select single versions with version=N"
        );
    }
    for &id in deleted {
        let Some(key) = state
            .deleted_keys(who, Handle(id.saturating_sub(1)))
            .next()
            .filter(|key| key.id.0 == id)
        else {
            bail!("there is no deleted key {id:#018x}: see `key list-deleted`");
        };
        let described = key.set.objects.first().map(|it| describe_key(state, id, &it.object));
        let owner = state.owner_name(key.owner).unwrap_or_default().to_owned();
        statement.keys.push(RequestKey {
            handle: id,
            label: key.set.label().to_vec(),
            owner,
            ..described.unwrap_or_default()
        });
    }
    Ok(())
}

fn describe_key(state: &State, handle: u64, object: &Object) -> RequestKey {
    let (Object { owner, meta, .. }, version) =
        (object, state.rules(object.handle).and_then(|rules| rules.version));
    RequestKey {
        handle,
        label: meta.label.clone(),
        owner: state.owner_name(*owner).unwrap_or_default().to_owned(),
        class: meta.class,
        check_value: meta.check_value.map(Vec::from).unwrap_or_default(),
        public_key_sha256: Vec::new(),
        is_extractable: meta.flags.contains(AttributeFlags::EXTRACTABLE),
        is_local: meta.flags.contains(AttributeFlags::LOCAL),
        version: version.map_or(0, |it| it.number),
        is_replaced: version.is_some_and(|it| it.replaced),
    }
}

fn describe_input(
    data: &[u8],
    kind: InputKind,
    salt: &[u8],
    details: &mut Vec<String>,
) -> RequestInput {
    let is_readable = kind == InputKind::SignedMessage
        && data.len() <= REQUEST_CONTENT_BYTES_MAX
        && SignedContent::parse(data).is_some();
    let is_shown = match kind {
        InputKind::Digest => data.len() <= DIGEST_BYTES_MAX,
        _ => is_readable && SignedContent::is_known_to_0_5_0(data),
    };
    if is_readable && !is_shown && 2 * data.len() <= REQUEST_CONTENT_BYTES_MAX {
        details.push(format!("{CONTENT_DETAIL}{}", hex(data)));
    }
    let is_salted = !is_shown && kind != InputKind::Public;
    let mut hasher = Hasher::new(Hash::Sha256);
    hasher.update(if is_salted { salt } else { &[] });
    hasher.update(data);
    let content = if is_shown { data.to_vec() } else { Vec::new() };
    RequestInput {
        bytes: data.len() as u64,
        sha256: hasher.finish(),
        is_salted,
        content,
        is_digest: kind == InputKind::Digest,
    }
}
