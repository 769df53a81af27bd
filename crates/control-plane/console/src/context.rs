//! One request of a signed-in viewer, and everything that a page may ask on their behalf.
//!
//! Methods that use the inspector take a [`Cluster`], which only the API gives out. That keeps accounts apart.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::Console;
use crate::api::{AccountResources, Service};
use crate::form::Form;
use crate::health::ClusterView;
use crate::inspector::{AuditExport, ClusterFolder, HsmDiagnostics, VerifiedRange};
use crate::model::{BackupList, Cluster, ClusterList, Hsm};
use crate::reply::{PageError, Result};
use crate::sessions::Session;

/// How often an open page repeats an HSM's check-up.
const CHECKUP_SECONDS: u64 = 5;

pub(crate) struct RequestContext<'a> {
    pub(crate) console: &'a Console,
    pub(crate) session: &'a Session,
    pub(crate) from: IpAddr,
    pub(crate) query: &'a Form,
    /// Seconds since 1970.
    pub(crate) now: u64,
    pub(crate) began: Instant,
}

impl RequestContext<'_> {
    pub(crate) fn call<T: DeserializeOwned>(
        &self,
        service: Service,
        operation: &str,
        input: &Value,
    ) -> Result<T> {
        let output =
            self.console.api.call(&self.session.viewer, self.from, service, operation, input)?;
        serde_json::from_value(output).map_err(PageError::internal)
    }

    pub(crate) fn catalogue(&self) -> AccountResources {
        self.console.api.catalogue(&self.session.viewer)
    }

    pub(crate) fn clusters(&self) -> Result<Vec<Cluster>> {
        let (mut all, mut token) = (Vec::new(), None);
        loop {
            let page: ClusterList =
                self.call(Service::CloudHsm, "DescribeClusters", &json!({ "NextToken": token }))?;
            all.extend(page.clusters);
            token = page.next_token;
            if token.is_none() {
                return Ok(all);
            }
        }
    }

    pub(crate) fn cluster(&self, id: &str) -> Result<Cluster> {
        let input = json!({ "Filters": { "clusterIds": [id] } });
        let mut found: ClusterList = self.call(Service::CloudHsm, "DescribeClusters", &input)?;
        found.clusters.pop().ok_or_else(|| PageError::not_found("cluster"))
    }

    pub(crate) fn backups(&self, input: &Value) -> Result<BackupList> {
        self.call(Service::CloudHsm, "DescribeBackups", input)
    }

    pub(crate) fn health(&self, cluster: &Cluster) -> ClusterView {
        ClusterView::of(cluster, &self.console.monitor)
    }

    /// Connects to the account's HSMs, so that the first page need not wait for them. That page reports any error.
    pub(crate) fn start_watching(&self) {
        for cluster in self.clusters().unwrap_or_default() {
            self.health(&cluster);
        }
    }

    pub(crate) fn folder(&self, cluster: &Cluster) -> ClusterFolder {
        self.console.inspector.folder(&cluster.id)
    }

    /// The latest check-up with its time; `None` while the first one runs.
    pub(crate) fn checkup(&self, cluster: &Cluster, hsm: &Hsm) -> Option<(HsmDiagnostics, u64)> {
        let (inspector, cluster_id, hsm_id) =
            (Arc::clone(&self.console.inspector), cluster.id.clone(), hsm.id.clone());
        let (key, time) = (format!("{cluster_id}/{hsm_id}"), self.now - self.now % CHECKUP_SECONDS);
        let answer = self
            .console
            .checkups
            .get(&key, time, self.began, move || inspector.check_up(&cluster_id, &hsm_id))?;
        Some((answer.value, answer.version))
    }

    /// `None` while the file, as it is now, is being verified.
    pub(crate) fn verification(
        &self,
        cluster: &Cluster,
        export: &AuditExport,
    ) -> Option<std::result::Result<VerifiedRange, String>> {
        let (inspector, cluster_id, path) =
            (Arc::clone(&self.console.inspector), cluster.id.clone(), export.path.clone());
        let verify = move || {
            // One at a time, so that many new files leave a core for the page.
            static TURN: Mutex<()> = Mutex::new(());
            let _turn = crate::lock(&TURN);
            inspector.verify(&cluster_id, &path)
        };
        let answer = self.console.verifications.get(
            &export.path.to_string_lossy(),
            export.version,
            self.began,
            verify,
        )?;
        (answer.version == export.version).then_some(answer.value)
    }
}
