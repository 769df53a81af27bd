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
    let (input, notice) = match operation {
        "CreateCluster" => {
            let restoring = "Cluster created. Its first HSM restores the backup.";
            (new_cluster(form)?, (!backup.is_empty()).then_some(restoring))
        }
        "CreateHsm" => {
            (json!({ "ClusterId": cluster, "AvailabilityZone": form.text("zone") }), None)
        }
        "InitializeCluster" => {
            let (signed, anchor) = (form.text("signed"), form.text("anchor"));
            (json!({ "ClusterId": cluster, "SignedCert": signed, "TrustAnchor": anchor }), None)
        }
        "CreateBackup" => (json!({ "ClusterId": cluster }), Some("Backup started.")),
        "CopyBackupToRegion" => (
            json!({ "BackupId": backup, "DestinationRegion": form.text("region") }),
            Some("Copy started. The other region lists it under a new id."),
        ),
        "RestoreBackup" => (json!({ "BackupId": backup }), Some("Deletion cancelled.")),
        "DeleteBackup" => {
            confirm(form, backup)?;
            (json!({ "BackupId": backup }), None)
        }
        "DeleteHsm" => {
            confirm(form, hsm)?;
            (json!({ "ClusterId": cluster, "HsmId": hsm }), Some("Deletion started."))
        }
        "DeleteCluster" => {
            confirm(form, context.cluster(cluster)?.name())?;
            (json!({ "ClusterId": cluster }), Some("Deletion started."))
        }
        _ => return Err(PageError::invalid("Unknown form. Reload the page.")),
    };
    let output: Value = context.call(Service::CloudHsm, operation, &input)?;
    let created = output["Cluster"]["ClusterId"].as_str().unwrap_or_default();
    let next = match operation {
        "CreateCluster" if backup.is_empty() => Some(format!("/clusters/{created}/setup")),
        "CreateCluster" => Some(format!("/clusters/{created}")),
        "DeleteHsm" => Some(format!("/clusters/{cluster}")),
        "DeleteCluster" => Some("/clusters".to_owned()),
        _ => None,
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
