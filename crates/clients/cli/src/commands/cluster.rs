//! `cluster …`

use serde_json::{Value, json};
use strongroom_client::Call as _;
use strongroom_crypto::Hash;
use strongroom_files::hex;
use strongroom_wire::message::{
    ActivateCluster, ApproveJoin, AuditUses, InstallClusterCertificate, JoinPolicy as WirePolicy,
    SetAuditPolicy, SetCutOffPolicy, SetJoinPolicy, SetRecoveryKeys, SetSecurityGroup,
};

use super::{PasswordPrompt, Session, asked, files};
use crate::error::{Error, Result, bail};
use crate::grammar::{
    AuditPolicyCommand, CertificateCommand, ClusterCommand, CutOffPolicyCommand, JoinCommand,
    JoinPolicy, JoinPolicyArgs, JoinPolicyCommand, RecoveryKeysCommand, SecurityGroupCommand,
};
use crate::legacy::hsm::fips_state;

pub(super) fn run(
    session: &mut Session,
    command: &ClusterCommand,
    prompt: &mut dyn PasswordPrompt,
) -> Result<Value> {
    match command {
        ClusterCommand::Activate { password } => {
            let password = asked(password, prompt, true)?;
            session.activate_cluster(ActivateCluster { password: password.as_bytes().to_vec() })?;
            Ok(json!("Cluster activation successful"))
        }
        ClusterCommand::HsmInfo => hsm_info(session),
        ClusterCommand::JoinPolicy(JoinPolicyCommand::Show) => {
            Ok(policy(&session.cluster_info()?.join_policy.unwrap_or_default()))
        }
        ClusterCommand::JoinPolicy(JoinPolicyCommand::Set(args)) => set_policy(session, args),
        ClusterCommand::Join(JoinCommand::List) => waiting(session),
        ClusterCommand::Join(JoinCommand::Approve { fingerprint, .. }) => {
            let fingerprint = fingerprint.to_vec();
            session.approve_join(ApproveJoin { fingerprint })?;
            Ok(message("HSM approved"))
        }
        ClusterCommand::AuditPolicy(AuditPolicyCommand::Set { uses, .. }) => {
            let policy = if uses == "counted" { AuditUses::Counted } else { AuditUses::Each };
            session.set_audit_policy(SetAuditPolicy { uses: policy.into() })?;
            Ok(json!({ "uses": uses }))
        }
        ClusterCommand::CutOffPolicy(CutOffPolicyCommand::Show) => {
            Ok(cut_off(session.cluster_info()?.cut_off_policy.unwrap_or_default().seconds))
        }
        ClusterCommand::CutOffPolicy(CutOffPolicyCommand::Set { seconds, .. }) => {
            session.set_cut_off_policy(SetCutOffPolicy { seconds: *seconds })?;
            Ok(cut_off(*seconds))
        }
        ClusterCommand::SecurityGroup(SecurityGroupCommand::Show) => {
            Ok(security_group(session.cluster_info()?.security_group.unwrap_or_default()))
        }
        ClusterCommand::SecurityGroup(SecurityGroupCommand::Set { networks, .. }) => {
            let networks = super::rules::unless_any(networks);
            session.set_security_group(SetSecurityGroup { networks })?;
            Ok(security_group(session.cluster_info()?.security_group.unwrap_or_default()))
        }
        ClusterCommand::DeletionPolicy(command) => super::lifecycle::policy(session, command),
        ClusterCommand::RecoveryKeys(command) => recovery_keys(session, command),
        ClusterCommand::SecurityDomain(command) => super::security_domain::run(session, command),
        ClusterCommand::Certificate(command) => certificate(session, command),
        ClusterCommand::Mtls(command) => super::mtls::run(session, command),
    }
}

/// CloudHSM's list of HSMs. All run one program, so one HSM's answer describes all. Witnesses hold no keys and are left
/// out.
fn hsm_info(session: &mut Session) -> Result<Value> {
    let hsm = session.hsm_info()?;
    let members = session.cluster_info()?.members.into_iter().filter(|member| !member.witness);
    let mut ids: Vec<String> = members.map(|member| member.hsm_id).collect();
    if ids.is_empty() {
        // A local HSM has no member list.
        ids.push(hsm.serial_number.clone());
    }
    let (major, minor, build) = (hsm.version_major, hsm.version_minor, hsm.version_build);
    let hsms = ids.iter().map(|id| {
        json!({
            "vendor": hsm.vendor,
            "model": hsm.model,
            "serial-number": id,
            // There is no hardware.
            "hardware-version-major": "0",
            "hardware-version-minor": "0",
            "firmware-version-major": major.to_string(),
            "firmware-version-minor": minor.to_string(),
            "firmware-build-number": build.to_string(),
            "firmware-id": format!("STRONGROOM-{major}.{minor:02}-{build:02}"),
            "fips-state": fips_state(&hsm)
        })
    });
    Ok(json!({ "hsms": hsms.collect::<Value>() }))
}

fn set_policy(session: &mut Session, args: &JoinPolicyArgs) -> Result<Value> {
    let wire = match args.policy {
        JoinPolicy::Automatic => WirePolicy::Automatic,
        JoinPolicy::Owner => WirePolicy::Owner,
        JoinPolicy::Quorum => WirePolicy::Quorum,
    };
    let approvals = match args.policy {
        JoinPolicy::Quorum => args.approvals.unwrap_or_default(),
        _ if args.approvals.is_some() => bail!("--approvals requires --policy quorum"),
        _ => 0,
    };
    let set = SetJoinPolicy { policy: wire.into(), approvals };
    session.set_join_policy(set)?;
    Ok(policy(&set))
}

fn security_group(SetSecurityGroup { networks }: SetSecurityGroup) -> Value {
    if networks.is_empty() { json!({ "networks": "any" }) } else { json!({ "networks": networks }) }
}

fn policy(set: &SetJoinPolicy) -> Value {
    match set.policy() {
        WirePolicy::Automatic => json!({ "join-policy": "automatic" }),
        WirePolicy::Owner => json!({ "join-policy": "owner" }),
        WirePolicy::Quorum => json!({ "join-policy": "quorum", "approvals": set.approvals }),
    }
}

fn waiting(session: &mut Session) -> Result<Value> {
    let info = session.cluster_info()?;
    let waiting = info.waiting.iter().map(|request| {
        json!({
            "serial-number": request.hsm_id,
            "address": request.address,
            "fingerprint": hex(&request.fingerprint),
            "approved-by": request.approved_by,
        })
    });
    Ok(json!({ "waiting": waiting.collect::<Value>() }))
}

fn cut_off(seconds: u64) -> Value {
    match seconds {
        0 => json!({ "cut-off-seconds": "none" }),
        u64::MAX => json!({ "cut-off-seconds": "forever" }),
        seconds => json!({ "cut-off-seconds": seconds }),
    }
}

fn recovery_keys(session: &mut Session, command: &RecoveryKeysCommand) -> Result<Value> {
    let set = match command {
        RecoveryKeysCommand::Show => session.cluster_info()?.recovery_keys.unwrap_or_default(),
        RecoveryKeysCommand::Set { public_key, threshold, .. } => {
            let keys = public_key.iter().map(|path| files::public_key(path));
            let keys = keys.collect::<Result<Vec<_>, _>>()?;
            let all = u32::try_from(keys.len()).unwrap_or(u32::MAX);
            let set = SetRecoveryKeys { keys, threshold: threshold.unwrap_or(all) };
            session.set_recovery_keys(set.clone())?;
            set
        }
    };
    if set.keys.is_empty() {
        return Ok(json!({ "recovery-keys": [], "threshold": 1, "signer": "customerCA" }));
    }
    let keys: Vec<String> =
        set.keys.iter().map(|key| hex(Hash::Sha256.digest(key).as_slice())).collect();
    Ok(json!({ "recovery-keys": keys, "threshold": set.threshold }))
}

fn certificate(session: &mut Session, command: &CertificateCommand) -> Result<Value> {
    match command {
        CertificateCommand::Csr { path } => {
            let reply = session.cluster_csr()?;
            std::fs::write(path, reply.csr).map_err(Error::file(path))?;
            Ok(json!({ "path": path, "generation": reply.generation }))
        }
        CertificateCommand::Install { path } => {
            let install =
                InstallClusterCertificate { signed_certificate: files::certificates(path)? };
            session.install_cluster_certificate(install)?;
            Ok(message("Cluster certificate installed"))
        }
    }
}

fn message(text: &str) -> Value {
    json!({ "message": text })
}
