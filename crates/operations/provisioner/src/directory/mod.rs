//! The region directory: its files, and the content of `region.json`.
//!
//! ```text
//! DIR/region.json           which HSMs there are and where
//! DIR/hsms/hsm-…/           each HSM's data
//! DIR/remembered/           each HSM's notes, the region's last place, and that it has a backup key
//! DIR/provisioner.crt, .key what administers them (port 2224)
//! DIR/customerCA.crt, .key  the owner's CA
//! DIR/host.crt, .key        where the owner keeps customerCA.key elsewhere: its word for HSMs of this host
//! DIR/client.json           the configuration of clients (STRONGROOM_CONFIG)
//! DIR/dev-credentials       the generated passwords, JSON
//! DIR/first-signature/      the file that `up` signs, with what verifies it
//! DIR/fleet/                the key by which the region's HSMs restore one another's backups
//! DIR/control/              the control plane's: its region file, state, log, hosts, and clusters it has made
//! DIR/kms/                  the KMS gateway's password, certificate, log and events
//! DIR/kmip/                 the KMIP gateway's password, log and events
//! DIR/recovery.statement    what the recovery keys sign, where a majority is lost
//! DIR/last-drill.json       the outcome of the last `backup drill`, for the console
//! DIR/problems.json         failed backups and deletions, as the control plane reports them
//! DIR/shared-audit/         exported audit logs that the console's viewers may download
//! DIR/lib/                  the client libraries, where there are none beside the program
//! DIR/changes.lock          locked by a command that changes the HSMs
//! DIR/upgrade.lock          locked while HSMs are restarted one after the other
//! ```
//!
//! The directory of a cluster of servers has `region.json`, `client.json`, `customerCA.crt`, and:
//!
//! ```text
//! DIR/recovery-kit          the owner's keys, encrypted; it may be kept elsewhere
//! DIR/operator.crt, .key    what commands call the servers with, without the kit
//! DIR/viewer.crt, .key      the same for somebody who only looks
//! DIR/kms-ca.crt            the CA of the KMS gateways
//! DIR/restored.json         the backup that `restore` began the cluster from
//! DIR/init-done             left by `init --once` when it has finished
//! ```

pub mod addresses;
pub mod clusters;
pub mod copies;
mod description;
mod files;
mod gateway_kind;
mod lock;
pub mod markers;
pub mod relocation;
mod server;
mod stored_secret;
pub mod volume;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use strongroom_hsm::{DEVICE_CERTIFICATE_FILE, LOG_FILE, RollbackMarker, ZEROISED_FILE};

pub use self::description::{
    ClusterDescription, DevCredentials, GatewayDescription, HsmDescription, Login, PendingRemoval,
    ServerDescription,
};
pub use self::files::{
    KeyFiles, create_private_dir, read_file, read_json, shell_quote, write_json,
};
pub use self::gateway_kind::GatewayKind;
pub use self::server::ServerLocation;
pub use self::stored_secret::{StoredSecret, log_in_admin};
use crate::driver::Process;
use crate::kit::RecoveryKit;
use crate::kit::certificates::CallerRole;
use crate::{Error, Result};

/// The file of the signature that `up` makes, in [`Region::first_signature`].
pub const FIRST_SIGNATURE_FILE: &str = "signature.der";

/// The directory of a region, or of one cluster that its API has created. It may not exist yet.
#[derive(Clone, Debug)]
pub struct Region {
    dir: PathBuf,
    is_default: bool,
    /// The recovery kit of a cluster of servers, if this command has opened it.
    kit: Option<Arc<RecoveryKit>>,
}

impl Default for Region {
    /// `$STRONGROOM_DIR`; else, for a program within cargo's target directory, `region` there; else the
    /// user's data directory.
    fn default() -> Self {
        let dir = non_empty("STRONGROOM_DIR").or_else(target_dir).unwrap_or_else(|| {
            let data = non_empty("XDG_DATA_HOME")
                .or_else(|| Some(non_empty("HOME")?.join(".local/share")));
            data.unwrap_or_default().join("strongroom/region")
        });
        Self { is_default: true, ..Self::at(&dir) }
    }
}

impl Region {
    /// The region in a directory.
    pub fn at(dir: &Path) -> Self {
        let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
        Self { dir, is_default: false, kit: None }
    }

    /// The same directory, for a command that acts as the owner of its servers.
    #[must_use]
    pub fn with_kit(&self, kit: RecoveryKit) -> Self {
        Self { kit: Some(Arc::new(kit)), ..self.clone() }
    }

    /// The recovery kit, if this command has opened it.
    pub fn kit(&self) -> Option<&RecoveryKit> {
        self.kit.as_deref()
    }

    /// Whether it describes a cluster of servers.
    pub fn has_servers(&self) -> bool {
        self.find().is_ok_and(|found| found.is_some_and(|description| description.has_servers()))
    }

    /// Where `init` writes the recovery kit.
    pub fn kit_file(&self) -> PathBuf {
        self.dir.join("recovery-kit")
    }

    /// The identity with which commands call servers without the kit.
    pub fn caller(&self, role: CallerRole) -> KeyFiles {
        KeyFiles::new(&self.dir, role.name())
    }

    /// The CA of the KMS gateways on servers.
    pub fn kms_ca(&self) -> PathBuf {
        self.dir.join("kms-ca.crt")
    }

    /// Absolute.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether nobody has named the directory on the command line.
    pub fn is_default(&self) -> bool {
        self.is_default
    }

    /// The option that selects this region: nothing, or ` --dir DIR`.
    pub fn dir_option(&self) -> String {
        if self.is_default {
            String::new()
        } else {
            format!(" --dir {}", shell_quote(&self.dir.display().to_string()))
        }
    }

    /// An HSM's data.
    pub fn hsm_dir(&self, hsm: &HsmDescription) -> PathBuf {
        self.dir.join("hsms").join(&hsm.hsm_id)
    }

    /// The log of a detached HSM.
    pub fn hsm_log(&self, hsm: &HsmDescription) -> PathBuf {
        self.hsm_dir(hsm).join(LOG_FILE)
    }

    /// The certificate that an HSM presents on port 2224.
    pub fn device_certificate(&self, hsm: &HsmDescription) -> PathBuf {
        self.hsm_dir(hsm).join(DEVICE_CERTIFICATE_FILE)
    }

    /// An HSM's process id, for people and scripts.
    pub fn pid_file(&self, hsm: &HsmDescription) -> PathBuf {
        self.hsm_dir(hsm).join("pid")
    }

    /// The identity that administers the HSMs.
    pub fn provisioner(&self) -> KeyFiles {
        KeyFiles::new(&self.dir, "provisioner")
    }

    /// The owner's CA.
    pub fn customer_ca(&self) -> KeyFiles {
        KeyFiles::new(&self.dir, "customerCA")
    }

    /// This host's key, and the certificates by which the owner has enrolled it: of the join key, then
    /// of the host's under it.
    pub fn host(&self) -> KeyFiles {
        KeyFiles::new(&self.dir, "host")
    }

    /// The record that a zeroised HSM leaves.
    pub fn zeroised_record(&self, hsm: &HsmDescription) -> PathBuf {
        self.hsm_dir(hsm).join(ZEROISED_FILE)
    }

    /// The control plane's directory.
    pub fn control(&self) -> PathBuf {
        self.dir.join("control")
    }

    /// The file that a running control plane locks.
    pub fn control_process_lock(&self) -> PathBuf {
        self.control().join("process")
    }

    /// The default region file: the control plane's configuration.
    pub fn region_file(&self) -> PathBuf {
        self.control().join("region.json")
    }

    /// `client.json`.
    pub fn client_config(&self) -> PathBuf {
        self.dir.join("client.json")
    }

    /// The client libraries that the program has written here.
    pub fn libraries(&self) -> PathBuf {
        self.dir.join("lib")
    }

    /// The directory of the file that `up` signs.
    pub fn first_signature(&self) -> PathBuf {
        self.dir.join("first-signature")
    }

    /// The outcome of the last `backup drill`.
    pub fn last_drill(&self) -> PathBuf {
        self.dir.join("last-drill.json")
    }

    /// The exported audit logs that the console offers.
    pub fn shared_audit(&self) -> PathBuf {
        self.dir.join("shared-audit")
    }

    pub(crate) fn recovery_statement(&self) -> PathBuf {
        self.dir.join("recovery.statement")
    }

    pub(crate) fn rollback_marker(&self, hsm: &HsmDescription) -> RollbackMarker {
        RollbackMarker::at(&self.markers_dir().join(&hsm.hsm_id))
    }

    /// The ids and processes of all HSMs that run from this directory, whether or not `region.json` lists them.
    pub fn hsm_processes(&self) -> Vec<(String, Process)> {
        let markers = std::fs::read_dir(self.markers_dir()).into_iter().flatten().flatten();
        let running = |marker: std::fs::DirEntry| {
            let process = Process::holding(&RollbackMarker::at(&marker.path()).process_lock())?;
            Some((marker.file_name().to_string_lossy().into_owned(), process))
        };
        markers.filter_map(running).collect()
    }

    /// Whether `up` has ever finished here. It makes users and example keys only until then.
    pub fn is_set_up(&self) -> bool {
        self.first_signature().join(FIRST_SIGNATURE_FILE).exists()
    }

    /// The directory of notes that a copy of an HSM's directory must not roll back.
    pub(crate) fn markers_dir(&self) -> PathBuf {
        self.dir.join("remembered")
    }

    /// `dev-credentials`.
    pub fn credentials_file(&self) -> PathBuf {
        self.dir.join("dev-credentials")
    }

    fn description_file(&self) -> PathBuf {
        self.dir.join("region.json")
    }

    /// `region.json`, `None` if there is no region yet.
    pub fn find(&self) -> Result<Option<ClusterDescription>> {
        read_json(&self.description_file())
    }

    /// `region.json`.
    ///
    /// # Errors
    /// [`Error::NoRegion`], or if it does not read.
    pub fn description(&self) -> Result<ClusterDescription> {
        self.find()?.ok_or_else(|| Error::NoRegion(self.dir.clone()))
    }

    /// The directory of a cluster that the control plane has created.
    pub fn api_cluster(&self, cluster_id: &str) -> Self {
        Self::at(&self.control().join("clusters").join(cluster_id))
    }

    /// The directory of any cluster, also the one of `up`.
    pub fn cluster(&self, cluster_id: &str) -> Self {
        match self.find() {
            Ok(Some(description)) if description.cluster_id == cluster_id => self.clone(),
            _ => self.api_cluster(cluster_id),
        }
    }

    /// The clusters that its control plane has made, in the order of their ids.
    pub fn api_clusters(&self) -> Result<Vec<(Self, ClusterDescription)>> {
        let folders = std::fs::read_dir(self.control().join("clusters")).into_iter().flatten();
        let mut folders: Vec<_> = folders.flatten().map(|folder| folder.path()).collect();
        folders.sort();
        let made = folders.iter().map(|folder| Self::at(folder));
        let made = made.map(|region| Ok(region.find()?.map(|description| (region, description))));
        made.filter_map(Result::transpose).collect()
    }

    /// Writes `region.json`.
    pub fn save_description(&self, description: &ClusterDescription) -> Result {
        write_json(&self.description_file(), description)
    }

    /// `dev-credentials`, `None` if there are none yet.
    pub fn credentials(&self) -> Result<Option<DevCredentials>> {
        read_json(&self.credentials_file())
    }

    pub(crate) fn save_credentials(&self, credentials: &DevCredentials) -> Result {
        write_json(&self.credentials_file(), credentials)
    }
}

/// `target/region` for a program that cargo built.
fn target_dir() -> Option<PathBuf> {
    let program = std::env::current_exe().ok()?;
    let target = program.parent()?.parent()?;
    // Cargo marks its target directory so.
    target.join("CACHEDIR.TAG").exists().then(|| target.join("region"))
}

fn non_empty(variable: &str) -> Option<PathBuf> {
    std::env::var_os(variable).filter(|value| !value.is_empty()).map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;

    #[test]
    fn a_description_survives_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let region = Region::at(dir.path());
        assert_eq!(region.find().unwrap(), None);
        assert!(matches!(region.description(), Err(Error::NoRegion(_))));
        let description = ClusterDescription {
            cluster_id: "cluster-abcdefghijk".to_owned(),
            hsms: vec![HsmDescription {
                hsm_id: "hsm-abcdefghijk".to_owned(),
                address: IpAddr::from([127, 0, 1, 10]),
                address_v6: None,
                port_offset: 7,
                zone: "strongroom-1a".to_owned(),
                joins: true,
                witness: true,
                host: None,
                server: None,
                leaving: Some(PendingRemoval::forced(None)),
            }],
            ..ClusterDescription::default()
        };
        region.save_description(&description).unwrap();
        assert_eq!(region.description().unwrap(), description);
        assert_eq!(description.hsms[0].admin_address().port(), 2231);
    }

    #[test]
    fn a_region_of_one_hsm_from_an_older_version_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let text = r#"{"cluster_id": "cluster-abcdefghijk",
            "hsms": [{"hsm_id": "hsm-abcdefghijk", "address": "127.0.1.10", "port_offset": 0}]}"#;
        std::fs::write(dir.path().join("region.json"), text).unwrap();
        let description = Region::at(dir.path()).description().unwrap();
        assert!(!description.hsms[0].joins && description.hsms[0].leaving.is_none());
    }

    #[test]
    fn a_damaged_description_is_an_error_not_a_new_region() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("region.json"), "{").unwrap();
        assert!(matches!(Region::at(dir.path()).find(), Err(Error::File { .. })));
    }

    #[test]
    fn credentials_are_for_their_user_alone() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        let login = || Login { user: "u".to_owned(), password: "p".to_owned() };
        let credentials =
            DevCredentials { admin: login(), crypto_user: login(), pin: "u:p".to_owned() };
        let region = Region::at(dir.path());
        region.save_credentials(&credentials).unwrap();
        let mode = std::fs::metadata(region.credentials_file()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(region.credentials().unwrap().unwrap().pin, "u:p");
    }
}
