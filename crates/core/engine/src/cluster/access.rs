//! What gives access to a cluster of servers beside its present recovery kit: for `kit rotate`, `status` and the report.

use strongroom_audit::key_sha256;
use strongroom_files::{hex, pem};
use strongroom_pki::Certificate;
use strongroom_vault::trust::GATEWAY_USERS;
use strongroom_vault::{Role, State};
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::ownership::{AccessList, GatewayUser, KitOrigin, KitRotation, Ownership};
use strongroom_wire::{advice, command};

use crate::workload::management::binding_info;

/// The ways in that a rotation of the kit leaves as they are.
#[must_use]
pub fn access_list(state: &State) -> AccessList {
    let domain = state.security_domain().map(|it| {
        format!(
            "{}, whose {} of {} key holders open every backup",
            hex(&it.id()),
            it.threshold,
            it.holders.len()
        )
    });
    let bindings = state.bindings().filter(|it| it.node == 0).map(|binding| {
        let info = binding_info(state, binding);
        let issuer = if info.issuer.is_empty() {
            "the key".to_owned()
        } else {
            format!("{}'s", info.issuer)
        };
        let target = if info.kms_role.is_empty() {
            info.user
        } else {
            format!("the KMS role {}", info.kms_role)
        };
        format!("{}: {issuer} {} logs in as {target}", info.id, info.subject)
    });
    AccessList {
        security_domains: Vec::from_iter(domain),
        recovery_keys: state
            .recovery_keys()
            .0
            .iter()
            .map(|key| format!("SHA-256 {}", hex(&key_sha256(key))))
            .collect(),
        admins: state
            .users()
            .filter(|it| it.role == Role::Admin)
            .map(|it| it.name.clone())
            .collect(),
        issuers: state.issuers().map(|it| format!("{} ({})", it.name, it.url)).collect(),
        bindings: bindings.collect(),
    }
}

/// The gateways' users that exist.
#[must_use]
pub fn gateway_users(state: &State) -> Vec<GatewayUser> {
    let users = GATEWAY_USERS.iter().filter_map(|name| state.user_by_name(name));
    users
        .map(|user| GatewayUser {
            name: user.name.clone(),
            epoch: user.epoch,
            has_old_logins: user.previous.is_some(),
        })
        .collect()
}

/// The key that backups are sealed to while a new kit has not signed the cluster's key yet. There is none before the
/// cluster has new secrets: with the old ones, the former kit could open a backup through its recipient for the cluster.
#[must_use]
pub fn rotated_backup_key(state: &State, ownership: Ownership) -> Option<Vec<u8>> {
    let is_current = |it: &KitRotation| {
        Some(&it.trust_anchor[..]) == state.trust_anchor() && !state.rotation_due()
    };
    ownership.rotation.filter(is_current).map(|it| it.backup_key)
}

/// The notices about earlier copies of the kit, and about what has outlived its last rotation.
#[must_use]
pub fn earlier_access(state: &State, ownership: &Ownership) -> Vec<Problem> {
    let mut found = Vec::from_iter(earlier_kit(ownership));
    let Some(rotation) = &ownership.rotation else { return found };
    let servers = servers_from_before(state, rotation);
    if !servers.is_empty() {
        let message = format!(
            "a copy of the disk of {} from before `kit rotate` can still rejoin, if its seal opens. If somebody may have \
             one, run ",
            servers.join(", ")
        );
        let name = if let [only] = &servers[..] { only } else { "NAME" };
        // The only server can't be wiped and join again.
        let cure = match state.members().count() {
            1 => command!("replace {} SERVER", name),
            _ => command!("replace {} --force", name),
        };
        let message = advice![message, cure, " for that server"];
        found.push(Problem::new(ProblemKind::EarlierAccess, message));
    }
    let kinds = [
        ("a security domain, which opens new backups", state.security_domain().is_some()),
        ("recovery keys", !state.recovery_keys().0.is_empty()),
        ("bindings of login keys or tokens", state.bindings().any(|it| it.node == 0)),
    ];
    let kinds: Vec<_> =
        kinds.into_iter().filter_map(|(kind, exists)| exists.then_some(kind)).collect();
    if !kinds.is_empty() && ownership.former_identity.is_some() {
        let message = format!(
            "the cluster has ways in that `kit rotate` does not replace: {}. Check that you know each: ",
            kinds.join("; ")
        );
        let message = advice![
            message,
            command!("kit rotate --finish"),
            " lists them, asks, and ends this notice"
        ];
        found.push(Problem::new(ProblemKind::EarlierAccess, message));
    }
    found
}

fn earlier_kit(ownership: &Ownership) -> Option<Problem> {
    let cause = match ownership.kit_origin() {
        _ if ownership.holders.is_empty() => return None,
        KitOrigin::Original => return None,
        KitOrigin::Split => {
            "the recovery kit was split without a rotation, so its earlier files still work"
        }
        KitOrigin::Unknown => {
            "it is not recorded whether the recovery kit has earlier files with fewer holders"
        }
    };
    let (renew, rotate) = (command!("renew"), command!("kit rotate --out FILE"));
    let message = advice![
        cause,
        ". If this stays after ",
        renew,
        " at log level 4, only ",
        rotate,
        " ends them"
    ];
    Some(Problem::new(ProblemKind::EarlierKit, message))
}

/// The names of the members that were members at this rotation. Their device keys have not changed.
pub(crate) fn servers_from_before(state: &State, rotation: &KitRotation) -> Vec<String> {
    let parse =
        |text: &String| Certificate::from_der(&pem::certificate(text.as_bytes()).ok()?).ok();
    let certificates: Vec<_> = rotation.server_certificates.iter().filter_map(parse).collect();
    let was_member = |id: &str| {
        certificates.iter().filter_map(Certificate::common_name).any(|it| it.ends_with(id))
    };
    state.members().filter(|it| was_member(&it.hsm_id)).map(|it| it.name.clone()).collect()
}
