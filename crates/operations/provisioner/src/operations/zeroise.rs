//! Has one HSM destroy its secrets.

use serde_json::json;
use strongroom_description::{ClusterDescription, HsmDescription};
use strongroom_hsm::is_incomplete_zeroisation;
use strongroom_planner::impairment;
use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::cure::Procedure;

use crate::directory::ClusterDir;
use crate::{Error, Progress, Result, bail, driver};

/// Has an HSM destroy its secrets at once. Unless another one with all keys responds now, that needs `force`.
pub fn run(cluster_dir: &ClusterDir, id_or_name: &str, force: bool, progress: &Progress) -> Result {
    let description = cluster_dir.description()?;
    let hsm = description.find_hsm(id_or_name).ok_or_else(|| Error::unknown_hsm(id_or_name))?;
    let hsm_id = &hsm.hsm_id;
    let needs_force = |problem: &str| {
        format!(
            "cannot zeroise {hsm_id}: {problem}. Add --force to destroy its keys anyway, perhaps for ever"
        )
    };
    let record = cluster_dir.zeroised_record(hsm);
    let result = driver::connect(cluster_dir, hsm).and_then(|mut admin| {
        if !force && !is_expendable(cluster_dir, &description, hsm, &admin.status()?) {
            bail!("{}", needs_force("it is the only HSM that responds and has all keys"));
        }
        admin.zeroise(&record, !force)
    });
    // An HSM on another machine leaves its record there.
    let _ = driver::of(cluster_dir, hsm).refresh_files();
    let is_complete =
        std::fs::read_to_string(&record).ok().map(|text| !is_incomplete_zeroisation(&text));
    let replace = Procedure::ReplaceLostHsm.of(hsm_id).print(&cluster_dir.cure_context());
    match (is_complete, result) {
        (Some(true), _) => {}
        (_, Err(Error::Refused(_, reason))) if !force => bail!("{}", needs_force(&reason)),
        (None, Err(error)) => return Err(error),
        (_, result) => bail!(
            "{hsm_id} did not finish its zeroisation, so its secrets may still be on its disk. Check its log, and \
             erase secrets.sealed* and seal.key in its data directory\n{replace}{}",
            result.err().map(|error| format!("\nThis attempt failed: {error}")).unwrap_or_default()
        ),
    }
    progress.set(json!({ "hsm-id": hsm_id, "receipt": record.to_string_lossy() }));
    progress.line(format_args!(
        "{hsm_id} has destroyed its secrets; its signed receipt is in {}\n{replace}",
        record.display(),
    ));
    Ok(())
}

/// Whether an HSM has no keys, or another one responds that has applied all that it has.
fn is_expendable(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    hsm: &HsmDescription,
    status: &StatusReply,
) -> bool {
    if hsm.witness || status.state() == HsmState::Waiting {
        return true;
    }
    let others: Vec<_> = description.serving().into_iter().filter(|other| other != hsm).collect();
    let has_all_keys = |other: &StatusReply| {
        let is_current = match other.state() {
            // The HSM checks the exact position itself.
            HsmState::Serving => true,
            HsmState::CutOff => other.log_index >= status.log_index.max(1),
            HsmState::Waiting | HsmState::CatchingUp | HsmState::Retired => false,
        };
        is_current && status.ahead_by == 0 && impairment(other).is_none()
    };
    driver::statuses(cluster_dir, &others).iter().flatten().any(has_all_keys)
}
