//! The sections on what the cluster holds: controls, HSMs, users, keys and their algorithms.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use strongroom_audit::inventory::{ClusterInventory, KeyEntry, UserEntry};
use strongroom_audit::json::time;
use strongroom_vault::Role;

use super::summary::Inventory;
use super::{DAY_MS, ReportSection, reference, workloads};
use crate::report::summary::{LogSummary, RecordLocation};

const USES: [&str; 9] = [
    "sign",
    "verify",
    "encrypt",
    "decrypt",
    "wrap",
    "unwrap",
    "derive",
    "encapsulate",
    "decapsulate",
];

pub(crate) fn sections(summary: &LogSummary, inventory: &Inventory) -> Vec<ReportSection> {
    let mut sections = vec![
        duties(summary, inventory),
        hsms(summary, inventory),
        users(summary, inventory),
        keys(inventory),
    ];
    sections.extend(super::gateway_keys::section(inventory));
    sections.extend([ages(summary, inventory), algorithms(inventory)]);
    sections.extend(workloads::sections(inventory));
    sections
}

fn approval_setting(cluster: &ClusterInventory) -> &'static str {
    let has_quorum = cluster.has_quorum
        || cluster.user_quorum.max(cluster.quorum_quorum).max(cluster.cluster_quorum) > 1;
    match (cluster.enforces_requests, has_quorum) {
        (true, _) => "quorum requests are enforced",
        (false, true) => "a quorum is set, and tokens are accepted: see `quorum request enforce`",
        (false, false) => "quorum requests are not enforced",
    }
}

fn duties(summary: &LogSummary, Inventory { at, cluster, .. }: &Inventory) -> ReportSection {
    let row = |control: &str, in_place: bool, setting: String| json!({ "control": control, "in_place": in_place, "setting": setting, "record": at });
    // One admin can lower a quorum, make more admins, or open a backup, if that service needs nobody else.
    let weakest = cluster.user_quorum.min(cluster.quorum_quorum).min(cluster.cluster_quorum);
    let limit = match (weakest > 1, cluster.has_dual_control, cluster.enforces_requests) {
        (true, true, _) | (false, _, false) => "",
        (false, _, true) => "; one admin is enough: set all three to 2 or more",
        (true, false, true) => {
            "; one admin is enough, with a colleague's password: run `strongroom upgrade --raise`"
        }
        (true, false, false) => {
            "; one admin is enough, with a colleague's password: see `quorum request enforce`"
        }
    };
    let quorums = format!(
        "quorum values: user {}, quorum {}, cluster {}{limit}",
        cluster.user_quorum, cluster.quorum_quorum, cluster.cluster_quorum
    );
    let needs_two = weakest > 1 && cluster.has_dual_control;
    let admins: Vec<_> =
        cluster.users.iter().filter(|user| user.role == Role::Admin as u32).collect();
    let with_mfa = admins.iter().filter(|admin| admin.mfa).count();
    let mut rows = vec![
        row(
            "No single admin can make users or reset a key owner's password",
            needs_two,
            quorums.clone(),
        ),
        row("No single admin can change the cluster's policies", needs_two, quorums),
        row(
            "Approvers see the operation that they approve",
            cluster.enforces_requests,
            approval_setting(cluster).to_owned(),
        ),
        row(
            "Admins need a second factor",
            with_mfa == admins.len(),
            format!("{with_mfa} of {} have one", admins.len()),
        ),
        row(
            "The operator can't add an HSM alone",
            cluster.join_policy != "automatic" || cluster.appliances.is_some(),
            match cluster.appliances {
                Some(_) => format!("join policy: {}, and the recovery kit", cluster.join_policy),
                None => format!("join policy: {}", cluster.join_policy),
            },
        ),
        row(
            "A recovery key for backups is split among holders",
            cluster.key_holders_needed > 1,
            format!("{} of {} holders", cluster.key_holders_needed, cluster.key_holders),
        ),
        row(
            "Clients need a certificate",
            cluster.mtls_enforced,
            format!("mTLS enforced: {}", cluster.mtls_enforced),
        ),
    ];
    if let Some(owners) = &cluster.owners {
        let holders = match owners.holders.len() {
            0 => "one passphrase".to_owned(),
            count => {
                format!("{} of {count} holders: {}", owners.threshold, owners.holders.join(", "))
            }
        };
        let earlier_files = match owners.has_only_these_holders {
            _ if owners.holders.is_empty() => "",
            Some(true) => "",
            Some(false) => "; but it was split without a rotation, so its earlier files still work",
            None => "; but it is not recorded whether it has earlier files with fewer holders",
        };
        let has_dual_control = owners.threshold > 1 && earlier_files.is_empty();
        rows.push(row(
            "The recovery kit needs several people",
            has_dual_control,
            holders + earlier_files,
        ));
        if owners.was_rotated {
            let evidence = match owners.earlier_disks.is_empty() {
                true => "all servers were replaced since".to_owned(),
                false => format!("not replaced since: {}", owners.earlier_disks.join(", ")),
            };
            let claim = "No disk from before the kit's last rotation can rejoin";
            rows.push(row(claim, owners.earlier_disks.is_empty(), evidence));
        }
        rows.extend(owners.credentials.iter().map(|it| {
            let expires = strongroom_pki::calendar::extended_time(it.expires);
            row(
                &format!("{} has a named credential", it.name),
                true,
                format!("role {}, until {expires}", it.role),
            )
        }));
    }
    if let Some(appliances) = &cluster.appliances {
        let verified = format!(
            "{} of {} members are verified appliances",
            appliances.verified.len(),
            cluster.hsms.len()
        );
        rows.push(row(
            "The cluster runs on appliances only",
            appliances.is_appliances_only,
            verified,
        ));
        let history = match appliances.was_on_ordinary_server {
            true => "root on an ordinary server may have read them",
            false => {
                "in this cluster's history; it does not learn of drills, or of other restores of its backups"
            }
        };
        let control = "The keys were never on an ordinary server";
        rows.push(row(control, !appliances.was_on_ordinary_server, history.to_owned()));
    }
    for (hsm, (at, own)) in
        cluster.hsms.iter().filter_map(|hsm| summary.hsms.get_key_value(&hsm.hsm_id))
    {
        let mut seal = row(
            &format!("A copy of the directory of {hsm} does not reveal keys"),
            strongroom_hsm::DiskProtection::is_effective(&own.seal),
            match own.seal.as_str() {
                "command" => {
                    "seal: command; check yourself that its key is not on the same disk".to_owned()
                }
                seal => format!("seal: {seal}"),
            },
        );
        seal["record"] = json!(at);
        rows.push(seal);
    }
    ReportSection {
        id: "duties",
        title: "Separation of duties",
        requirements: "PCI DSS 3.6.1, 3.7.6",
        note: "Admins manage users and can't use private keys; crypto users use keys and can't manage users. The logs can't show whether two accounts belong to one person, or whether the operator's key opens backups too.",
        rows,
    }
}

fn hsms(summary: &LogSummary, Inventory { at, cluster, .. }: &Inventory) -> ReportSection {
    let rows = cluster.hsms.iter().map(|hsm| {
        let own = summary.hsms.get(&hsm.hsm_id);
        let mut row = json!({
            "hsm": hsm.hsm_id,
            "type": if hsm.witness { "witness, without keys" } else { "software HSM" },
            "zone": hsm.zone,
            "address": hsm.address,
            "version": own.map(|(_, own)| &own.version),
            "seal": own.map(|(_, own)| &own.seal),
            "mode": strongroom_hsm::mode_name(cluster.fips_mode),
            "record": own.map_or(at, |(at, _)| at),
        });
        if let Some(appliances) = &cluster.appliances {
            let record = appliances.verified.iter().find(|it| it.hsm_id == hsm.hsm_id);
            row["appliance"] = match record {
                Some(it) => format!("image {}, machine {}", it.image, it.machine).into(),
                None => "not verified".into(),
            };
        }
        row
    });
    ReportSection {
        id: "hsms",
        title: "HSMs",
        requirements: "PCI DSS 3.6.1.1",
        note: "Each HSM holds all keys.",
        rows: rows.collect(),
    }
}

fn users(summary: &LogSummary, inventory: &Inventory) -> ReportSection {
    let mut counts: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    for (_, key) in inventory.keys.values() {
        counts.entry(&key.owner).or_default().0 += 1;
        key.shared_with.iter().for_each(|user| counts.entry(user).or_default().1 += 1);
    }
    let row = |user: &UserEntry| {
        let (role, may) = match user.role {
            role if role == Role::CryptoUser as u32 => {
                ("crypto-user", "make keys; use own and shared keys")
            }
            role if role == Role::ApplianceUser as u32 => {
                ("appliance-user", "read and prune the audit log")
            }
            role if role == Role::Auditor as u32 => ("auditor", "read the audit log"),
            _ => ("admin", "manage users and policies; read and prune the audit log"),
        };
        let (owned, shared) = counts.get(user.name.as_str()).copied().unwrap_or_default();
        let login = summary.last_logins.get(&user.name);
        json!({
            "user": user.name,
            "role": role,
            "may": may,
            "can_log_in": user.can_log_in,
            "second_factor": user.mfa,
            "approver": user.approver,
            "own_keys": owned,
            "shared_keys": shared,
            "last_login": login.map(|at| time(at.time_ms)),
            "records": locations(&inventory.at, login),
        })
    };
    ReportSection {
        id: "users",
        title: "Who can do what",
        requirements: "PCI DSS 7.2.4; HIPAA 164.312(a)(1)",
        note: "The next table names the users of each key.",
        rows: inventory.cluster.users.iter().map(row).collect(),
    }
}

fn keys(inventory: &Inventory) -> ReportSection {
    let row = |(at, key): &(RecordLocation, KeyEntry)| {
        let has = |flag: &str| key.flags.iter().any(|own| own == flag);
        let can_leave = match (has("extractable"), has("sensitive"), has("wrap-with-trusted")) {
            _ if key.class == "public" => "public",
            (false, ..) => "no",
            (true, false, _) => "in plaintext",
            (true, true, false) => "wrapped",
            (true, true, true) => "under a trusted key",
        };
        let quorums = [(key.use_quorum, "use"), (key.manage_quorum, "manage")];
        let quorums = quorums
            .iter()
            .filter(|(count, _)| *count > 1)
            .map(|(count, what)| format!("{count} to {what}"))
            .chain((!key.approvers.is_empty()).then(|| format!("by {}", key.approvers.join(" "))));
        json!({
            "key": reference(key.handle),
            "label": key.label,
            "algorithm": key.algorithm,
            "class": key.class,
            "may": USES.into_iter().filter(|flag| has(flag)).collect::<Vec<_>>(),
            "made_inside": has("local"),
            "can_leave": can_leave,
            "owner": key.owner,
            "shared_with": key.shared_with,
            "approvals": quorums.collect::<Vec<_>>(),
            "record": at,
        })
    };
    ReportSection {
        id: "keys",
        title: "Keys",
        requirements: "PCI DSS 3.6.1.1; HIPAA 164.312(a)(2)(iv)",
        note: "All stored keys at the time of the inventory. Made inside is CKA_LOCAL, which imported and unwrapped keys lack.",
        rows: inventory.keys.values().map(row).collect(),
    }
}

fn ages(summary: &LogSummary, inventory: &Inventory) -> ReportSection {
    let if_set = |time_ms| (time_ms > 0).then(|| time(time_ms));
    let row = |(at, key): &(RecordLocation, KeyEntry)| {
        let created = summary.created.get(&key.handle);
        json!({
            "key": reference(key.handle),
            "label": key.label,
            "belongs_to": reference(key.whole_key()),
            "created": created.map(|created| time(created.time_ms)),
            "age_in_days": created.map(|created| at.time_ms.saturating_sub(created.time_ms) / DAY_MS),
            "version": key.version,
            "replaced": key.replaced,
            "next_rotation": if_set(key.rotate_at_ms),
            "expires": if_set(key.expires_ms),
            "records": locations(at, created),
        })
    };
    ReportSection {
        id: "ages",
        title: "Age and rotation",
        requirements: "PCI DSS 3.7.4, 3.7.5",
        note: "Private and secret keys. An imported key's age counts from its import. A key has no age if these logs lack its creation.",
        rows: inventory.keys.values().filter(|(_, key)| key.class != "public").map(row).collect(),
    }
}

fn algorithms(inventory: &Inventory) -> ReportSection {
    let mut found: BTreeMap<_, Vec<&RecordLocation>> = BTreeMap::new();
    for (at, key) in inventory.keys.values() {
        found.entry((&key.algorithm, &key.class)).or_default().push(at);
    }
    let rows = found.iter().map(|((algorithm, class), at)| {
        json!({ "algorithm": algorithm, "class": class, "keys": at.len(), "records": locations(at[0], at.last().copied()) })
    });
    ReportSection {
        id: "algorithms",
        title: "Algorithms of stored keys",
        requirements: "PCI DSS 12.3.3",
        note: "",
        rows: rows.collect(),
    }
}

pub(crate) fn locations(first: &RecordLocation, second: Option<&RecordLocation>) -> Value {
    match second.filter(|second| (second.log, second.record) != (first.log, first.record)) {
        Some(second) => json!([first, second]),
        None => json!([first]),
    }
}
