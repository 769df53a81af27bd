//! The changes that forms ask for. Each is one operation of the API, which checks the input and the viewer's policy.

use serde_json::{Value, json};

use crate::api::Service;
use crate::context::RequestContext;
use crate::form::Form;
use crate::reply::{PageError, Result};

/// A change that the API has accepted.
pub(crate) struct AcceptedChange {
    /// The next page's notice about it, if the page does not show it anyway.
    pub(crate) notice: Option<&'static str>,
    /// The next page; `None` for the one with the form.
    pub(crate) next: Option<String>,
}

pub(crate) fn run(context: &RequestContext<'_>, form: &Form) -> Result<AcceptedChange> {
    let operation = form.text("operation");
    let (cluster, hsm, backup) = (form.text("cluster"), form.text("hsm"), form.text("backup"));
    let call = |input| context.call::<Value>(Service::CloudHsm, operation, &input);
    let (notice, next) = match operation {
        "CreateCluster" => {
            let made = call(new_cluster(form)?)?;
            let id = made["Cluster"]["ClusterId"].as_str().unwrap_or_default();
            match backup {
                "" => (None, Some(format!("/clusters/{id}/setup"))),
                _ => (
                    Some("Cluster created. Its first HSM restores the backup."),
                    Some(format!("/clusters/{id}")),
                ),
            }
        }
        "CreateHsm" => {
            call(json!({ "ClusterId": cluster, "AvailabilityZone": form.text("zone") }))?;
            (None, None)
        }
        "InitializeCluster" => {
            call(
                json!({ "ClusterId": cluster, "SignedCert": form.text("signed"), "TrustAnchor": form.text("anchor") }),
            )?;
            (None, None)
        }
        "CreateBackup" => {
            call(json!({ "ClusterId": cluster }))?;
            (Some("Backup started."), None)
        }
        "CopyBackupToRegion" => {
            call(json!({ "BackupId": backup, "DestinationRegion": form.text("region") }))?;
            (Some("Copy started. The other region lists it under a new id."), None)
        }
        "RestoreBackup" => {
            call(json!({ "BackupId": backup }))?;
            (Some("Deletion cancelled."), None)
        }
        "DeleteBackup" => {
            confirm(form, backup)?;
            call(json!({ "BackupId": backup }))?;
            (None, None)
        }
        "DeleteHsm" => {
            confirm(form, hsm)?;
            call(json!({ "ClusterId": cluster, "HsmId": hsm }))?;
            (Some("Deletion started."), Some(format!("/clusters/{cluster}")))
        }
        "DeleteCluster" => {
            confirm(form, context.cluster(cluster)?.name())?;
            call(json!({ "ClusterId": cluster }))?;
            (Some("Deletion started."), Some("/clusters".to_owned()))
        }
        _ => return Err(PageError::invalid("Unknown form. Reload the page.")),
    };
    Ok(AcceptedChange { notice, next })
}

fn new_cluster(form: &Form) -> Result<Value> {
    let subnets: Vec<_> = form.all("subnet").collect();
    if subnets.is_empty() {
        return Err(PageError::invalid("Choose at least one zone."));
    }
    let (hsm_type, mode) = form.text("kind").split_once(' ').unzip();
    Ok(json!({
        "HsmType": hsm_type,
        "Mode": mode,
        "SubnetIds": subnets,
        "SourceBackupId": form.filled("backup"),
        "TagList": form.filled("name").map(|name| json!([{ "Key": "Name", "Value": name }])),
    }))
}

fn confirm(form: &Form, name: &str) -> Result<()> {
    if form.text("confirm") != name {
        return Err(PageError::invalid(format!(
            "Nothing was deleted. To confirm, type {name} exactly."
        )));
    }
    Ok(())
}
