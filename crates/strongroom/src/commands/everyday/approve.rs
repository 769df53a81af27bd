//! `strongroom approve`.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use strongroom_cli::UserSession;
use strongroom_files::escape;
use strongroom_provisioner::{Result, bail};
use strongroom_wire::message::Role;

use super::identity::{ClusterChoice, Identity};
use crate::commands::arguments::hex_bytes;
use crate::commands::{json_output, print, print_result};

#[derive(Args)]
pub(crate) struct ApproveOptions {
    /// The request's number [default: each one that waits for you]
    id: Option<u32>,
    /// Your private key: a file, encrypted or not, or a pkcs11: URI. Without it, requests are only shown
    #[arg(long, value_name = "KEY")]
    sign_with: Option<String>,
    /// Approve only if the request is for this file
    #[arg(long, value_name = "FILE", requires_all = ["id", "sign_with"])]
    data: Option<PathBuf>,
    /// Approve without asking, but only what has this hash
    #[arg(long, value_name = "HASH", requires_all = ["id", "sign_with"], value_parser = hex_bytes)]
    expect: Option<Box<[u8]>>,
    /// Deny the request for good
    #[arg(long, requires = "id", conflicts_with_all = ["data", "expect"])]
    deny: bool,
    #[command(flatten)]
    cluster: ClusterChoice,
}

pub(super) fn run(options: &ApproveOptions) -> Result {
    let mut me = options.cluster.log_in(&[Role::CryptoUser, Role::Admin])?;
    match (options.id, options.sign_with.as_deref()) {
        (Some(id), key) if options.deny => {
            me.call(|it| it.deny(id, key))?;
            json_output::set(json!({ "denied": id }));
            me.report(format_args!("Denied request {id}"));
            Ok(())
        }
        (Some(id), Some(key)) => approve(&mut me, id, key, options),
        (Some(id), None) => {
            let details = me.call(|it| it.describe_request(id))?;
            details.iter().for_each(|it| print_result(escape::line(it)));
            json_output::set(json!({ "details": details }));
            bail!("nothing was approved: add --sign-with and your private key")
        }
        (None, key) => {
            let waiting = me.call(UserSession::waiting_requests)?;
            json_output::set(json!({ "waiting": [] }));
            for it in &waiting {
                json_output::push(
                    "waiting",
                    json!({ "id": it.id, "action": it.summary, "missing": it.missing }),
                );
                print_result(format_args!(
                    "{}: {} (needs {} more)",
                    it.id,
                    escape::line(&it.summary),
                    it.missing
                ));
            }
            if waiting.is_empty() {
                print(format_args!("No request waits for {} on {}", me.user, me.cluster.id()));
            }
            key.iter().try_for_each(|key| {
                waiting.iter().try_for_each(|it| approve(&mut me, it.id, key, options))
            })
        }
    }
}

fn approve(me: &mut Identity, id: u32, key: &str, options: &ApproveOptions) -> Result {
    let (missing, voters) =
        me.call(|it| it.approve(id, key, options.expect.as_deref(), options.data.as_deref()))?;
    json_output::push("approved", json!({ "id": id, "missing": missing }));
    match missing {
        0 => me.report(format_args!("Approved request {id}, which can now run")),
        _ => me.report(format_args!(
            "Approved request {id}, which has the approval of {} and needs {missing} more",
            voters.join(", ")
        )),
    }
    Ok(())
}
