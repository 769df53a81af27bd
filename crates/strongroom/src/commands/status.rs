//! `strongroom status` for a whole folder: each of its clusters, and its API.

use std::process::ExitCode;

use serde_json::{Value, json};

use crate::api::Api;
use crate::error::Error;
use crate::region::Region;
use crate::steps::say;
use crate::{clusters, control, kms, status, up};

/// Prints the state. Succeeds if every HSM answers, and, in a folder without a cluster of `up`, the API runs. With
/// `ready`, the clusters that the API made don't count, and `up` must have finished.
pub(crate) fn run(
    region: &Region,
    as_json: bool,
    digest: bool,
    ready: bool,
) -> Result<ExitCode, Error> {
    let api_runs = control::runs(&clusters::region_of(region));
    let mut is_well = api_runs;
    let (mut whole, mut made) = (json!({ "region": region.dir() }), Vec::new());
    for (folder, mut description) in clusters::all(region)? {
        description.cluster_id = clusters::id(&folder)?;
        if clusters::parked_mark(&folder).exists() {
            description.hsms.clear();
        }
        let (report, answers) = status::report(&folder, &description, !as_json, digest);
        if description.hsms.is_empty() && !as_json {
            say("  no HSM; `aws cloudhsmv2 create-hsm` starts one");
        }
        if folder.dir() == region.dir() {
            is_well = answers && (!ready || (region.is_set_up() && !up::is_under_way(region)));
            whole = report;
        } else {
            is_well &= answers || ready;
            made.push(report);
        }
    }
    let endpoint = Api::of(region)?.map(|api| api.endpoint());
    let kms = kms::beside::status(region);
    if as_json {
        whole["api"] = json!({ "endpoint": endpoint, "running": api_runs });
        if let Some((address, runs)) = kms {
            whole["kms"] = json!({ "endpoint": format!("http://{address}"), "running": runs });
        }
        whole["clusters"] = Value::Array(made);
        say(format_args!("{whole:#}"));
    } else if let Some(endpoint) = endpoint {
        let state = |runs| {
            if runs {
                "running".to_owned()
            } else {
                format!("stopped; {}", control::how_to_start(region))
            }
        };
        say(format_args!("API on {endpoint}: {}", state(api_runs)));
        if let Some((address, runs)) = kms {
            say(format_args!("KMS API on http://{address}: {}", state(runs)));
        }
    }
    Ok(if is_well { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
