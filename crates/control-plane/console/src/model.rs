//! The parts of CloudHSM's answers that the pages show.

use std::collections::BTreeMap;

use serde::Deserialize;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ClusterList {
    pub(crate) clusters: Vec<Cluster>,
    pub(crate) next_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Cluster {
    #[serde(rename = "ClusterId")]
    pub(crate) id: String,
    pub(crate) state: String,
    pub(crate) state_message: Option<String>,
    pub(crate) hsm_type: String,
    pub(crate) mode: String,
    pub(crate) hsms: Vec<Hsm>,
    /// By zone.
    pub(crate) subnet_mapping: BTreeMap<String, String>,
    pub(crate) certificates: ClusterCertificates,
    pub(crate) source_backup_id: Option<String>,
    pub(crate) tag_list: Vec<Tag>,
}

impl Cluster {
    /// The tag `Name`, as in AWS's console, or else the id.
    pub(crate) fn name(&self) -> &str {
        let tag = self.tag_list.iter().find(|tag| tag.key == "Name").map(|tag| tag.value.trim());
        tag.filter(|name| !name.is_empty()).unwrap_or(&self.id)
    }

    pub(crate) fn path(&self) -> String {
        format!("/clusters/{}", self.id)
    }

    /// Whether it still lacks an owner or an admin. A restored cluster has both.
    pub(crate) fn needs_setup(&self) -> bool {
        let early =
            ["CREATE_IN_PROGRESS", "UNINITIALIZED", "INITIALIZE_IN_PROGRESS", "INITIALIZED"];
        early.contains(&self.state.as_str()) && self.source_backup_id.is_none()
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ClusterCertificates {
    pub(crate) cluster_csr: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Tag {
    pub(crate) key: String,
    pub(crate) value: String,
}

#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Hsm {
    #[serde(rename = "HsmId")]
    pub(crate) id: String,
    #[serde(rename = "AvailabilityZone")]
    pub(crate) zone: String,
    #[serde(rename = "EniIp")]
    pub(crate) address: String,
    pub(crate) state: String,
    pub(crate) state_message: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct BackupList {
    pub(crate) backups: Vec<Backup>,
    pub(crate) next_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Backup {
    #[serde(rename = "BackupId")]
    pub(crate) id: String,
    #[serde(rename = "BackupState")]
    pub(crate) state: String,
    pub(crate) cluster_id: String,
    pub(crate) mode: String,
    pub(crate) create_timestamp: f64,
    pub(crate) delete_timestamp: Option<f64>,
    pub(crate) source_region: Option<String>,
}
