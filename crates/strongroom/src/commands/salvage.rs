//! `strongroom salvage`: a new store from the intact part of a damaged one.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use strongroom_description::SealSetting;
use strongroom_hsm::{PassphraseSource, SealConfig};
use strongroom_provisioner::directory::Region;
use strongroom_provisioner::{Result, usage};
use strongroom_seal_providers::SealSettingExt;
use strongroom_wire::cure;

use super::{json_output, print_result};

#[derive(Args)]
pub(crate) struct SalvageOptions {
    /// The directory of a local token, of an HSM, or of a region with one HSM [default: as for `up`]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Only list what would be kept and lost
    #[arg(long)]
    dry_run: bool,
    /// Read the seal's passphrase from this open descriptor instead of asking
    #[arg(long, value_name = "N")]
    passphrase_fd: Option<u32>,
    /// The HSM's --seal, if that is a token, a KMS key or a command
    #[arg(long, value_name = "SEAL")]
    seal: Option<SealSetting>,
}

/// Lists the losses, then replaces the store.
///
/// # Errors
/// If the directory is not that of a stopped, lone HSM, or nothing is safe to keep.
pub(crate) fn run(options: &SalvageOptions) -> Result {
    let folder = data_folder(&options.dir.as_deref().map_or_else(Region::default, Region::at))?;
    let passphrase = options
        .passphrase_fd
        .map_or(PassphraseSource::CredentialOrPrompt, PassphraseSource::Descriptor);
    let wanted = options.seal.clone().unwrap_or_default().spec();
    let seal = SealConfig { wanted, previous: None, passphrase, server_cluster_id: None };
    json_output::set(json!({ "dry-run": options.dry_run }));
    let Some(salvage) = strongroom_hsm::examine_store(&folder, &seal)? else {
        json_output::set(json!({ "intact": true, "lost": [] }));
        print_result("The store is intact. Nothing was changed.");
        return Ok(());
    };
    let state = salvage.state();
    json_output::set(json!({
        "intact": false,
        "objects": state.object_count(),
        "users": state.users().count(),
        "lost": [],
    }));
    print_result(format_args!(
        "kept: {} objects, {} users",
        state.object_count(),
        state.users().count()
    ));
    for loss in salvage.losses() {
        let label = String::from_utf8_lossy(&loss.label);
        json_output::push("lost", json!({ "what": loss.what.to_string(), "label": label }));
        match &*label {
            "" => print_result(format_args!("lost: {}", loss.what)),
            label => print_result(format_args!("lost: {} (label {label:?})", loss.what)),
        }
    }
    if options.dry_run {
        print_result(
            "Nothing was changed. Run the command without --dry-run to make the new store.",
        );
    } else {
        let aside = salvage.finish().map_err(strongroom_hsm::Error::from)?;
        json_output::set(json!({ "damaged-store": json_output::path(&aside) }));
        print_result(format_args!(
            "The HSM can start again. The damaged store is now {}",
            aside.display()
        ));
    }
    Ok(())
}

fn data_folder(region: &Region) -> Result<PathBuf> {
    let Some(description) = region.find()? else { return Ok(region.dir().to_owned()) };
    match description.hsms.as_slice() {
        [hsm] => match &hsm.host {
            None => Ok(region.hsm_dir(hsm)),
            Some(host) => Err(usage!(
                "{} runs on {host}: run this command there, with the HSM's directory as --dir",
                hsm.hsm_id
            )),
        },
        hsms => Err(usage!(
            "salvage is for a lone HSM, and this region has {}. A damaged HSM fetches all data from its peers: run {}",
            hsms.len(),
            cure!(region, "up")
        )),
    }
}
