//! `strongroom status` for a whole directory: each of its clusters, and its API.

use std::process::ExitCode;

use serde_json::{Value, json};
use strongroom_diagnosis::status::StatusReport;
use strongroom_provisioner::Result;
use strongroom_provisioner::directory::{ClusterDir, clusters};
use strongroom_region::api::RegionApi;
use strongroom_region::{control, gateway, services};
use strongroom_wire::cure::DeploymentMode;

use super::{print, progress};

/// Prints the state. Succeeds if every HSM answers, and, in a directory without a cluster of `up`, the API runs. With
/// `ready`, the clusters that the API made don't count, `up` must have finished, and all HSMs and services must serve.
pub(crate) fn run(
    cluster_dir: &ClusterDir,
    as_json: bool,
    digest: bool,
    ready: bool,
) -> Result<ExitCode> {
    let api_runs = control::is_running(&cluster_dir.region());
    let mut is_well = api_runs;
    let (mut whole, mut made) = (json!({ "region": cluster_dir.dir() }), Vec::new());
    for (folder, mut description) in clusters::all(cluster_dir)? {
        description.cluster_id = clusters::id(&folder)?;
        if clusters::parked_marker(&folder).exists() {
            description.hsms.clear();
        }
        let StatusReport { json, is_well: answers, is_ready } =
            strongroom_diagnosis::status::report(
                &folder,
                &description,
                (!as_json).then_some(&progress()),
                digest,
            );
        let answers = answers && (ready || clusters::problems(&folder).backup.is_none());
        if description.hsms.is_empty() && !as_json {
            print("  no HSM; `aws cloudhsmv2 create-hsm` starts one");
        }
        if folder.dir() == cluster_dir.dir() {
            // Only `up` marks a directory as set up.
            let has_finished = cluster_dir.deployment() != DeploymentMode::Up
                || (cluster_dir.is_set_up() && !strongroom_region::up::is_in_progress(cluster_dir));
            is_well = if ready { is_ready && has_finished } else { answers };
            whole = json;
        } else {
            is_well &= answers || ready;
            made.push(json);
        }
    }
    let endpoint = RegionApi::of(cluster_dir)?.map(|api| api.endpoint());
    let kms = gateway::kms::status(cluster_dir);
    let kmip = gateway::kmip::status(cluster_dir);
    let failures = if ready { services::failures(cluster_dir) } else { Vec::new() };
    is_well &= failures.is_empty();
    // An emulator's gateway stays down if its seed fails.
    is_well &=
        !(ready && gateway::kms::is_emulator(cluster_dir)) || kms.is_some_and(|(_, runs)| runs);
    if as_json {
        whole["api"] = json!({ "endpoint": endpoint, "running": api_runs });
        if let Some((address, runs)) = kms {
            whole["kms"] = json!({ "endpoint": format!("http://{address}"), "running": runs });
        }
        if let Some((address, runs)) = kmip {
            whole["kmip"] = json!({ "endpoint": address, "running": runs });
        }
        if ready {
            whole["failed-services"] = json!(failures);
        }
        // The clusters that the API has made.
        whole["clusters"] = Value::Array(made);
        print(format_args!("{whole:#}"));
    } else if let Some(endpoint) = endpoint {
        let state = |runs| {
            if runs {
                "running".to_owned()
            } else {
                format!("stopped; {}", control::how_to_start(cluster_dir))
            }
        };
        print(format_args!("API on {endpoint}: {}", state(api_runs)));
        if let Some((address, runs)) = kms {
            print(format_args!("KMS API on http://{address}: {}", state(runs)));
        }
        if let Some((address, runs)) = kmip {
            print(format_args!("KMIP on {address}: {}", state(runs)));
        }
        for failure in failures {
            print(format_args!("! {failure}"));
        }
    }
    Ok(if is_well { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
