//! Has the first server's HSM check the backup, shows the owner what is in it, and has it restored.

use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::json;
use strongroom_crypto::SecretBytes;
use strongroom_description::{ClusterDescription, GatewayKind, HsmDescription};
use strongroom_files::{hex, pem};
use strongroom_hsm::BackupDescription;
use strongroom_kit::verification::verify_backup;
use strongroom_pki::{Certificate, ClusterClaims, calendar};
use strongroom_protocols::server::ServerRequest;
use strongroom_provisioner::admin::BackupTransfer;
use strongroom_provisioner::directory::OwnerDir;
use strongroom_provisioner::driver::{Driver as _, ServerClient};
use strongroom_provisioner::operations::drill::{backup_age, backup_facts};
use strongroom_provisioner::{Error, Progress, Result, bail};
use strongroom_wire::backup::{BackupContents, SuccessorOptions};
use strongroom_wire::command;
use strongroom_wire::cure::CureContext;

use super::RestoreCommand;
use super::copy::MaskingKeySource;
use super::record::RestoreRecord;
use super::source::SourceBackup;
use crate::OwnerSession;

/// A backup that has passed the checks that need no new server.
pub(super) struct PreparedBackup {
    pub source: SourceBackup,
    /// `None` if key holders give their shares.
    pub file_key: Option<SecretBytes>,
    /// Its cluster was under the kit that the owner has given.
    pub is_under_kit: bool,
    /// That kit's holders.
    pub holders: strongroom_kit::KitHolders,
    /// The CA of the kit before its own.
    pub former_ca: Option<Certificate>,
    pub masking: Option<MaskingKeySource>,
}

pub(super) fn run(
    command: &RestoreCommand<'_>,
    session: &OwnerSession,
    (description, first): (&mut ClusterDescription, &HsmDescription),
    backup: PreparedBackup,
) -> Result {
    let RestoreCommand { settings, prompts, progress, .. } = *command;
    let OwnerSession { dir: owner_dir, kit } = session;
    let PreparedBackup { source, file_key, is_under_kit, masking, former_ca, .. } = backup;
    let server =
        ServerClient::of(owner_dir, first).ok_or_else(|| Error::unknown_hsm(&first.hsm_id))?;
    let (info, location) = (server.call(&ServerRequest::Describe)?, server.location());
    if info.is_version_0_3() {
        if settings.copy.is_some() {
            bail!(
                "{location} runs version 0.3.0, which cannot make a copy: upgrade it, and repeat this command"
            );
        }
        progress.step(format_args!(
            "! {location} runs version 0.3.0, so the restored cluster can't tell its backups from the old one's"
        ));
    }
    if file_key.is_none() {
        check_shares(owner_dir, &server, &source)?;
    }
    let mut transfer = BackupTransfer { file_key: file_key.as_ref(), ..BackupTransfer::default() };
    let contents = server
        .connect()?
        .transfer_backup(&source.file, &transfer)
        .map_err(|it| source.with_earlier_backup(it, settings))?;

    // The header's owner is the one that was expected, but only the contents are authentic.
    let verified =
        verify_backup(&contents, (&source.owner, former_ca.as_ref()), &source.header.cluster_id)?;
    progress.step(format_args!("{} checked: all of its keys decrypt", source.name));
    let mut backup = backup_facts(&source.header);
    (backup["users"], backup["objects"]) = (contents.users.into(), contents.objects.into());
    backup["location"] = source.name.as_str().into();
    progress.set(json!({ "restored-from": backup }));
    show(&contents, &source.header, &verified.certificate, !is_under_kit, progress)?;
    if source.is_under(kit) && !kit.has_ca(&source.owner) {
        progress.step(
            "! this backup is from before `kit rotate`, and the former kit can forge such a backup. It brings back the \
             passwords, access keys and KMIP CA of its time",
        );
    }
    if verified.is_signed_by_former_kit {
        progress.step("! this backup is from an unfinished `kit rotate`, and the former kit can forge such a backup");
    }
    if !settings.clear_security_group {
        check_security_group(&contents, info.caller)?;
    }
    prompts.confirm(
        "A server that once was a member can forge a backup. Is this the one that you expect?",
    )?;

    for kind in GatewayKind::ALL {
        if is_under_kit
            && contents.user_names.iter().any(|user| user.split(' ').next() == Some(kind.user()))
        {
            description.gateways(kind).get_or_insert_default();
            owner_dir.save_description(description)?;
        }
    }
    RestoreRecord::new(&source.header, &contents, settings).save(owner_dir)?;
    let mut hsm = server.connect()?;
    transfer.restore = true;
    transfer.successor = Some(SuccessorOptions {
        trust_anchor: if kit.has_ca(&source.owner) {
            Vec::new()
        } else {
            kit.customer_ca().certificate.der().to_vec()
        },
        clear_security_group: settings.clear_security_group,
        copy: settings
            .copy
            .as_ref()
            .map(|copy| copy.options(&mut hsm, kit, masking.as_ref()))
            .transpose()?,
    });
    hsm.transfer_backup(&source.file, &transfer)?;
    progress.step(format_args!("restored on {location}"));
    source.discard();
    Ok(())
}

fn check_shares(owner_dir: &OwnerDir, server: &ServerClient<'_>, source: &SourceBackup) -> Result {
    let shares = server.connect()?.domain_key()?;
    if shares.needed > 0 && shares.given >= shares.needed {
        return Ok(());
    }
    let show = command!("backup show {} --shares shares", source.file.display());
    let (show, context) = (show.command_line(&CureContext::default()), owner_dir.cure_context());
    let [ask, give] = [command!("backup share"), command!("backup share SHARE…")]
        .map(|it| it.command_line(&context));
    let alternative = match source.header.fleet {
        true => ". The region's backup key works too, if you have it: --backup-key-dir",
        false => "",
    };
    bail!(
        "{} waits for the key holders' shares, and has {} so far:\n  \
         {show}\n  \
         {ask} > hsm.pem\n  \
         (each holder seals their share to hsm.pem, as the manual's page \"The recovery kit is lost\" says)\n  \
         {give}\n\
         Then repeat this command{alternative}",
        server.location(),
        shares.given
    )
}

fn show(
    contents: &BackupContents,
    header: &BackupDescription,
    certificate: &Certificate,
    is_move: bool,
    progress: &Progress,
) -> Result {
    let line = |name: &str, value: String| progress.line(format_args!("    {name:<14}{value}"));
    line("cluster", contents.cluster_id.clone());
    line(
        "made",
        format!("{}, {} ago", calendar::extended_time(contents.made_ms / 1000), backup_age(header)),
    );
    let sequence = ClusterClaims::of(certificate).sequence;
    let signed = |sequence| format!("{sequence} (signed {})", calendar::extended_time(sequence));
    line("key sequence", sequence.map_or_else(|| "none".to_owned(), signed));
    line("users", contents.user_names.join(", "));
    line("objects", contents.objects.to_string());
    if is_move {
        let der = pem::certificate(contents.trust_anchor.as_bytes()).map_err(Error::other)?;
        line(
            "former owner",
            format!(
                "the customerCA.crt with the SHA-256 fingerprint {}",
                hex(&strongroom_crypto::Hash::Sha256.digest(&der))
            ),
        );
    }
    Ok(())
}

/// The group comes back with the backup, and would shut the owner out of a new network.
fn check_security_group(contents: &BackupContents, caller: Option<IpAddr>) -> Result {
    let group = &contents.security_group;
    let Some(caller) = caller.filter(|_| !group.is_empty()) else { return Ok(()) };
    if group
        .iter()
        .any(|network| network.parse::<IpNet>().is_ok_and(|network| network.contains(&caller)))
    {
        return Ok(());
    }
    bail!(
        "the backup's security group allows only {}, and this machine is {caller}. Add --clear-security-group, and set \
         a new one with `cloudhsm-cli cluster security-group set` afterwards",
        group.join(", ")
    )
}
