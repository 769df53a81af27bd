//! Writes the cluster's inventory into this HSM's audit log.

use cryptoki_sys::*;
use prost::Message as _;
use strongroom_audit::BODY_BYTES_MAX;
use strongroom_audit::inventory::{
    ApplianceEntry, ApplianceInventory, BindingEntry, COMMAND, ClusterInventory, CredentialEntry,
    HsmEntry, InventoryPage, IssuerEntry, KeyEntry, OwnerInventory, UserEntry,
};
use strongroom_audit::records::ChangeRecord;
use strongroom_crypto::KeyKind;
use strongroom_vault::attributes::table::{AttributeStorage, TABLE};
use strongroom_vault::limits::LOGIN_FAILURES_MAX;
use strongroom_vault::quorum::Service;
use strongroom_vault::rules::Rules;
use strongroom_vault::{Handle, JoinPolicy, KeyPermissions, Object, Refusal, State, UserId};
use strongroom_wire::appliance::VerifiedAppliance;
use strongroom_wire::message::BindingInfo;
use strongroom_wire::ownership::{KitOrigin, Ownership};

use crate::audit::access_records::{access_record, records_after};
use crate::audit::reading::refused;
use crate::cluster::access::servers_from_before;
use crate::connection::Connection;
use crate::error::Error;
use crate::workload::management::binding_info;

/// Objects looked at before the state may change again.
const PAGE_OBJECTS: usize = 64;
/// A page takes no further key once it has this many bytes. A key that is shared with all users has about 40 KiB.
const PAGE_BYTES_ENOUGH: usize = BODY_BYTES_MAX / 4;
/// After this many pages we wait for the disk, so that a million keys don't queue up in memory.
const QUEUED_PAGES_MAX: usize = 128;

impl Connection {
    /// It locks the state for one page at a time, so changes go on meanwhile.
    pub(crate) fn record_inventory(&mut self, with_keys: bool) -> Result<(), Error> {
        let id = u32::from_le_bytes(crate::random()?);
        let (seal, fips_mode) =
            (self.engine.host.seal().to_owned(), self.engine.identity.fips_mode);
        let cluster = ClusterInventory { seal, fips_mode, ..self.read_state(cluster) };
        self.record_page(InventoryPage { id, cluster: Some(cluster), ..InventoryPage::default() });
        if with_keys {
            self.record_access_records(id)?;
        }
        let (mut next, mut pages) = (with_keys.then_some(Handle(0)), 0_usize);
        while let Some(after) = next {
            let objects: Vec<_> = self.read_state(|state| {
                state
                    .objects_after(after)
                    .take(PAGE_OBJECTS)
                    .map(|object| {
                        let (access, rules) =
                            (state.access(object.handle), state.rules(object.handle));
                        (object.clone(), key_entry(state, object, access, rules))
                    })
                    .collect()
            });
            next = objects.get(PAGE_OBJECTS - 1).map(|(last, _)| last.handle);
            let mut page = InventoryPage { id, ..InventoryPage::default() };
            let mut bytes = 0;
            for (object, key) in objects {
                let Some(key) = key else { continue };
                if bytes >= PAGE_BYTES_ENOUGH {
                    let keys = std::mem::take(&mut page.keys);
                    self.record_page(InventoryPage { id, keys, ..InventoryPage::default() });
                    bytes = 0;
                }
                bytes += key.encoded_len();
                page.keys.push(KeyEntry { algorithm: self.algorithm(&object), ..key });
            }
            self.record_page(InventoryPage { is_last: next.is_none(), ..page });
            self.limit_queue(&mut pages)?;
        }
        Ok(())
    }

    fn record_access_records(&mut self, id: u32) -> Result<(), Error> {
        let owners = self.read_state(|state| Vec::from_iter(state.users().map(|user| user.id)));
        let mut pages = 0_usize;
        for owner in owners {
            let mut next = Some(String::new());
            while let Some(after) = next.take() {
                let mut page = InventoryPage { id, ..InventoryPage::default() };
                self.read_state(|state| {
                    for record in records_after(state, owner, "", &after).take(PAGE_OBJECTS) {
                        next = Some(record.name.clone());
                        page.access_records.extend(access_record(state, record));
                        if page.encoded_len() >= PAGE_BYTES_ENOUGH {
                            break;
                        }
                    }
                });
                if !page.access_records.is_empty() {
                    self.record_page(page);
                    self.limit_queue(&mut pages)?;
                }
            }
        }
        Ok(())
    }

    /// Counts a recorded page, and waits for the disk after many.
    fn limit_queue(&self, pages: &mut usize) -> Result<(), Error> {
        *pages += 1;
        if pages.is_multiple_of(QUEUED_PAGES_MAX) {
            self.engine.host.audit_log_status(true).map_err(refused)?;
        }
        Ok(())
    }

    fn record_page(&mut self, page: InventoryPage) {
        self.event(ChangeRecord {
            command: COMMAND.to_owned(),
            inventory: Some(Box::new(page)),
            ..ChangeRecord::default()
        });
    }

    pub(super) fn algorithm(&mut self, object: &Object) -> String {
        let bits = object.meta.size_bits;
        match object.meta.key_type {
            Some(CKK_RSA) => format!("RSA-{bits}"),
            Some(CKK_DSA) => format!("DSA-{bits}"),
            Some(CKK_DH) => format!("DH-{bits}"),
            Some(CKK_DES) => "DES".to_owned(),
            Some(CKK_AES) => format!("AES-{bits}"),
            Some(CKK_DES2) => "3DES-128".to_owned(),
            Some(CKK_DES3) => "3DES".to_owned(),
            Some(CKK_CHACHA20) => "ChaCha20".to_owned(),
            Some(CKK_AES_XTS) => format!("AES-XTS-{bits}"),
            _ if object.meta.class == CKO_SECRET_KEY => format!("generic-{bits}"),
            // Only the key itself knows its curve or parameter set. It may have been destroyed just now.
            _ => match self.key_kind(object) {
                Ok(KeyKind::EcPrivate(curve) | KeyKind::EcPublic(curve)) => curve.name().to_owned(),
                Ok(KeyKind::SchemePrivate(scheme) | KeyKind::SchemePublic(scheme)) => {
                    scheme.name().to_owned()
                }
                _ => "unreadable".to_owned(),
            },
        }
    }

    /// Goes past the cache, or an inventory would push out the keys that are in use.
    fn key_kind(&mut self, object: &Object) -> Result<KeyKind, Error> {
        let domain = self.read_state(State::masking_domain);
        self.engine.wait(self.request.saw)?;
        let blob = self.engine.replicator.blob(object.id)?.ok_or_else(Refusal::no_such_object)?;
        Ok(self.engine.masking.unmask(&domain, object.id, &object.meta, &blob)?.key()?.kind())
    }
}

pub(crate) fn join_policy(state: &State) -> String {
    match state.join_policy() {
        JoinPolicy::Automatic => "automatic".to_owned(),
        JoinPolicy::Owner => "owner".to_owned(),
        JoinPolicy::Quorum { approvals } => format!("quorum of {approvals}"),
    }
}

fn cluster(state: &State) -> ClusterInventory {
    let (quorum, domain) = (state.quorum_values(), state.security_domain());
    let hsms = state.members().map(|member| HsmEntry {
        hsm_id: member.hsm_id.clone(),
        zone: member.zone.clone(),
        address: member.address.clone(),
        witness: member.witness,
    });
    let users = state.users().map(|user| UserEntry {
        id: user.id.0,
        name: user.name.clone(),
        role: user.role as u32,
        can_log_in: (user.verifier.is_some() && user.failures < LOGIN_FAILURES_MAX)
            || state.has_login_binding(user.id),
        password_disabled: user.is_password_disabled(),
        mfa: user.has_mfa(),
        approver: user.request_key().is_some(),
    });
    let issuers = state.issuers().map(|it| IssuerEntry {
        name: it.name.clone(),
        url: it.url.clone(),
        audience: state.audience(it).to_owned(),
        jwks_url: it.jwks_url.clone(),
    });
    let bindings = state.bindings().map(|binding| {
        let BindingInfo { id, user, issuer, subject, max_age_seconds, kms_role, hsm_id, .. } =
            binding_info(state, binding);
        BindingEntry { id, user, issuer, subject, max_age_seconds, kms_role, hsm_id }
    });
    ClusterInventory {
        cluster_id: state.cluster_id().to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        join_policy: join_policy(state),
        user_quorum: quorum.user,
        quorum_quorum: quorum.quorum,
        cluster_quorum: quorum.cluster,
        has_quorum: state.has_any_quorum(),
        enforces_requests: state.enforces_requests(),
        has_dual_control: state.has_dual_control(),
        mtls_enforced: state.mtls_enforced(),
        key_holders: domain.map_or(0, |domain| domain.holders.len() as u32),
        key_holders_needed: domain.map_or(0, |domain| domain.threshold),
        hsms: hsms.collect(),
        users: users.collect(),
        owners: owners(state),
        appliances: appliances(state),
        issuers: issuers.collect(),
        bindings: bindings.collect(),
        ..ClusterInventory::default()
    }
}

fn appliances(state: &State) -> Option<ApplianceInventory> {
    let standing = state.appliance_standing()?;
    let entry =
        |VerifiedAppliance { hsm_id, image, machine }| ApplianceEntry { hsm_id, image, machine };
    Some(ApplianceInventory {
        is_appliances_only: standing.is_appliances_only,
        was_on_ordinary_server: standing.was_on_ordinary_server,
        verified: standing.verified.into_iter().map(entry).collect(),
    })
}

fn owners(state: &State) -> Option<OwnerInventory> {
    let ownership: Ownership = prost::Message::decode(state.ownership()).ok()?;
    let has_only_these_holders = match ownership.kit_origin() {
        KitOrigin::Unknown => None,
        origin => Some(origin == KitOrigin::Original),
    };
    let earlier_disks = ownership.rotation.as_ref().map(|it| servers_from_before(state, it));
    let Ownership { version, holders, threshold, credentials, .. } = ownership;
    let entries = credentials.into_iter().map(|it| CredentialEntry {
        name: it.name,
        role: it.role,
        expires: it.expires,
    });
    (version > 0).then(|| OwnerInventory {
        holders,
        threshold,
        credentials: entries.collect(),
        has_only_these_holders,
        was_rotated: earlier_disks.is_some(),
        earlier_disks: earlier_disks.unwrap_or_default(),
    })
}

/// All but the algorithm; `None` for certificates and data.
pub(super) fn key_entry(
    state: &State,
    object: &Object,
    access: Option<&KeyPermissions>,
    rules: Option<&Rules>,
) -> Option<KeyEntry> {
    let Object { handle, owner, meta, .. } = object;
    let class = match meta.class {
        CKO_PRIVATE_KEY => "private",
        CKO_PUBLIC_KEY => "public",
        CKO_SECRET_KEY => "secret",
        _ => return None,
    };
    let (label, id): (&[u8], &[u8]) =
        if state.shows_names_of(object) { (&meta.label, &meta.cka_id) } else { (&[], &[]) };
    let name = |id: &UserId| state.user(*id).map(|user| user.name.clone());
    let flags = TABLE.iter().filter(|row| {
        !row.cli_name.is_empty()
            && matches!(row.storage, AttributeStorage::Flag(flag) if meta.flags.contains(flag))
    });
    let access = access.cloned().unwrap_or_default();
    let (key, (version, replaced)) = (state.key_of(*handle), state.version_of(object));
    let key_name = state.key_names(key).next().filter(|name| *name != label).unwrap_or_default();
    let transfer = rules.and_then(|it| it.transfer.as_ref());
    Some(KeyEntry {
        handle: handle.0,
        label: String::from_utf8_lossy(label).into_owned(),
        id: strongroom_files::hex(id),
        class: class.to_owned(),
        algorithm: String::new(),
        flags: flags.map(|row| row.cli_name.to_owned()).collect(),
        owner: state.owner_name(*owner).unwrap_or_default().to_owned(),
        shared_with: access.shared.iter().filter_map(name).collect(),
        approvers: access.approvers.keys().filter_map(name).collect(),
        use_quorum: state.quorum_value(Service::KeyUsage, object),
        manage_quorum: state.quorum_value(Service::KeyManagement, object),
        version,
        replaced,
        key: if key == *handle { 0 } else { key.0 },
        key_name: String::from_utf8_lossy(key_name).into_owned(),
        rotate_at_ms: rules.map_or(0, |rules| rules.rotate_at_ms),
        expires_ms: expiry_ms(rules),
        transferred_from: transfer.map(|it| it.from.clone()).unwrap_or_default(),
        transferred_ms: transfer.map_or(0, |it| it.time_ms),
    })
}

/// When a key stops protecting new data; 0 for never.
pub(super) fn expiry_ms(rules: Option<&Rules>) -> u64 {
    let ends = rules.iter().flat_map(|rules| {
        [rules.policy.expires_ms, rules.policy.not_after_ms, rules.key_policy.not_after_ms]
    });
    ends.filter(|&end| end > 0).min().unwrap_or_default()
}
