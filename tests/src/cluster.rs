//! Regions of several HSMs under test: which of them leads, their processes, and waiting until they
//! agree.

use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::wait::poll;
use crate::{Program, Region, hsm_process, program, stop};

/// The HSMs of a region, by number from 0 in the order of their making.
impl Region {
    /// `strongroom status --json`, whatever its exit code says.
    ///
    /// # Panics
    /// If it prints no JSON.
    #[must_use]
    pub fn status(&self) -> Value {
        let output = self.strongroom("status").args(["--json", "--digest"]).output();
        serde_json::from_slice(&output.stdout).unwrap_or_else(|e| {
            panic!("strongroom status --json: {e}: {}", String::from_utf8_lossy(&output.stderr))
        })
    }

    /// The messages of the problems of this kind in `status`, a line each.
    ///
    /// # Panics
    /// If `status` has no list of problems.
    #[must_use]
    pub fn problems(&self, kind: &str) -> String {
        let status = self.status();
        let problems = status["problems"].as_array().expect("a list of problems");
        let messages = problems.iter().filter(|it| it["kind"] == kind).map(|it| &it["message"]);
        messages.map(|message| format!("{message}\n")).collect()
    }

    /// Whether `status` has a problem of this kind.
    #[must_use]
    pub fn has_problem(&self, kind: &str) -> bool {
        !self.problems(kind).is_empty()
    }

    /// `pkcs11-tool`, about to make an AES key with this label.
    #[must_use]
    pub fn make_key(&self, label: &str) -> Program {
        self.pkcs11_tool().args(["--keygen", "--key-type", "AES:32", "--label", label])
    }

    /// The labels of the crypto user's objects.
    #[must_use]
    pub fn labels(&self) -> Vec<String> {
        let listed = self.pkcs11_tool().arg("--list-objects").text();
        let labels = listed.lines().filter_map(|line| line.trim().strip_prefix("label:"));
        labels.map(|label| label.trim().to_owned()).collect()
    }

    /// Each HSM's entry in `status`.
    ///
    /// # Panics
    /// If `status` has no list of HSMs.
    #[must_use]
    pub fn hsms(&self) -> Vec<Value> {
        self.status()["hsms"].as_array().expect("a list of HSMs").clone()
    }

    /// The number of the HSM that leads, once one does.
    ///
    /// # Panics
    /// If no HSM becomes leader.
    #[must_use]
    pub fn leader(&self) -> usize {
        let mut leader = None;
        self.wait_until("an HSM leads", |hsms| {
            leader = hsms.iter().position(|hsm| hsm["role"] == "leader");
            leader.is_some()
        });
        leader.expect("waited for")
    }

    /// The address of an HSM, without its port.
    ///
    /// # Panics
    /// If there is no such HSM.
    #[must_use]
    pub fn address_of(&self, hsm: usize) -> String {
        let described = self.described(hsm);
        described["address"].as_str().expect("an address").to_owned()
    }

    /// The data folder of an HSM.
    ///
    /// # Panics
    /// If there is no such HSM.
    #[must_use]
    pub fn folder_of(&self, hsm: usize) -> PathBuf {
        self.dir().join("hsms").join(self.id_of(hsm))
    }

    /// The process of an HSM.
    ///
    /// # Panics
    /// If it does not run.
    #[must_use]
    pub fn process_of(&self, hsm: usize) -> u32 {
        let folder = self.folder_of(hsm);
        hsm_process(&folder).unwrap_or_else(|| panic!("{} is not served", folder.display()))
    }

    /// The region's configuration for clients that wait longer than by default: the disk of a busy machine may take
    /// many seconds for an HSM's writes at its start.
    ///
    /// # Panics
    /// If the region has none.
    #[must_use]
    pub fn patient_config(&self) -> PathBuf {
        let mut config = self.config();
        config["patience_ms"] = 60_000.into();
        self.scratch.write("patient.json", config.to_string())
    }

    /// The region's configuration for clients.
    ///
    /// # Panics
    /// If the region has none.
    #[must_use]
    pub fn config(&self) -> Value {
        let given = std::fs::read(self.variable("STRONGROOM_CONFIG")).expect("client.json");
        serde_json::from_slice(&given).expect("an object")
    }

    /// The region's configuration for a program that begins at one HSM, and learns of the others there.
    ///
    /// # Panics
    /// If it can't be read or written.
    #[must_use]
    pub fn config_beginning_at(&self, hsm: usize) -> PathBuf {
        let mut config = self.config();
        let address = self.hsms()[hsm]["address"].clone();
        let address = address.as_str().and_then(|address| address.split_once(':')).expect("a port");
        let servers = config["clusters"][0]["cluster"]["servers"].as_array_mut().expect("servers");
        servers.retain(|server| server["hostname"] == address.0);
        assert_eq!(servers.len(), 1);
        self.scratch.write("one.json", config.to_string())
    }

    /// For each HSM, a configuration that begins at it and has [`wait_for_slow_hsms`].
    ///
    /// # Panics
    /// If they can't be read or written.
    #[must_use]
    pub fn configs_for_counting_logins(&self) -> Vec<PathBuf> {
        let config = |hsm| {
            let file = self.scratch.file(&format!("hsm-{hsm}.json"));
            std::fs::rename(self.config_beginning_at(hsm), &file).expect("a configuration");
            wait_for_slow_hsms(&file);
            file
        };
        (0..self.hsms().len()).map(config).collect()
    }

    /// Waits until all HSMs run, one leads, the voters are complete (otherwise one loss could cost the majority), and
    /// all have applied the same entries to the same state. A witness has no state, and only has to run.
    ///
    /// # Panics
    /// If that does not happen.
    pub fn wait_until_equal(&self) {
        self.wait_until("all HSMs are equal", |members| {
            let (witnesses, hsms): (Vec<&Value>, Vec<&Value>) =
                members.iter().partition(|hsm| hsm["role"] == "witness");
            let first = &hsms[0];
            hsms.iter().any(|hsm| hsm["role"] == "leader")
                && witnesses.iter().all(|witness| witness["condition"] == "serving")
                && hsms.iter().all(|hsm| {
                    hsm["running"] == true
                        && hsm["cut-off"] == false
                        && hsm["changing"] == false
                        && hsm["log-index"] == first["log-index"]
                        && hsm["state-digest"] == first["state-digest"]
                        && hsm["state-digest"].is_string()
                })
        });
    }

    /// The audit records of all changes by this command so far. An HSM writes them in batches and in order, so this
    /// waits for the record of a later change: the login of an earlier query.
    ///
    /// # Panics
    /// If that record does not come.
    #[must_use]
    pub fn audited_changes(&self, command: &str) -> Vec<Value> {
        let last_index = self.hsms().iter().filter_map(|hsm| hsm["log-index"].as_u64()).max();
        let mut records: Vec<Value> = Vec::new();
        crate::wait_until("the audit log has all earlier changes", || {
            let query = self.program("strongroom").args(["audit", "query", "--kind", "change"]);
            let lines = query.arg("--dir").arg(self.dir()).text();
            records = lines.lines().map(|it| serde_json::from_str(it).expect("JSON")).collect();
            records.iter().any(|record| record["index"].as_u64() > last_index)
        });
        records.retain(|record| record["command"] == command);
        records
    }

    /// An HSM's id: `hsm-…`.
    ///
    /// # Panics
    /// If there is no such HSM.
    #[must_use]
    pub fn id_of(&self, hsm: usize) -> String {
        self.described(hsm)["hsm_id"].as_str().expect("an id").to_owned()
    }

    /// Waits until no HSM has a leader.
    ///
    /// # Panics
    /// If an HSM keeps its leader.
    pub fn wait_until_cut_off(&self) {
        self.wait_until("all HSMs are cut off", |hsms| {
            hsms.iter().all(|hsm| hsm["cut-off"] == true)
        });
    }

    /// Waits until an HSM does not run any more.
    ///
    /// # Panics
    /// If it goes on.
    pub fn wait_until_gone(&self, hsm: usize) {
        self.wait_until("the HSM is gone", |hsms| hsms[hsm]["running"] == false);
    }

    /// Waits until `status` says so.
    ///
    /// # Panics
    /// If that does not happen. The message includes `status`.
    pub fn wait_until(&self, what: &str, mut is_so: impl FnMut(&[Value]) -> bool) {
        let mut hsms = Vec::new();
        let came_true = poll(|| {
            hsms = self.hsms();
            is_so(&hsms)
        });
        assert!(came_true, "not so: {what}: {hsms:#?}");
    }

    /// Moves the data folder of an HSM to another place, with a link where it was, and starts the HSM
    /// again.
    ///
    /// # Panics
    /// If the system refuses.
    pub fn move_folder(&self, hsm: usize, place: &Path) {
        stop(self.process_of(hsm));
        let folder = self.folder_of(hsm);
        let moved = place.join("hsm");
        program("cp").arg("-a").arg(&folder).arg(&moved).ok();
        std::fs::remove_dir_all(&folder).expect("the old folder removed");
        std::os::unix::fs::symlink(&moved, &folder).expect("a link");
        self.start();
        self.wait_until_equal();
    }

    fn described(&self, hsm: usize) -> Value {
        let text = std::fs::read(self.dir().join("region.json")).expect("region.json");
        let description: Value = serde_json::from_slice(&text).expect("JSON");
        description["hsms"][hsm].clone()
    }
}

/// Lengthens the ping timeout in a client's configuration. A client that leaves a slow HSM during a login repeats it
/// at another, and the cluster counts both attempts.
///
/// # Panics
/// If the file can't be read or written.
pub fn wait_for_slow_hsms(config: &Path) {
    let text = std::fs::read(config).expect("a configuration");
    let mut members: Value = serde_json::from_slice(&text).expect("an object");
    members["ping_timeout_ms"] = 30_000.into();
    std::fs::write(config, members.to_string()).expect("a configuration");
}
