//! The backup operations of the control plane's provisioner.

use std::path::Path;

use strongroom_control::{
    BackupMetadata, BackupOperations, HsmPlacement, JoinPolicy, ProvisionError, stop_point,
};
use strongroom_files::pem;
use strongroom_hsm::{describe_backup, mode_name};
use strongroom_seal::write_atomically;
use strongroom_wire::admin::HsmState;

use crate::administration::Administration;
use crate::fleet::{self, Started};
use crate::machine::{Machine, Result, failure, later};
use crate::{clusters, members};

impl BackupOperations for Machine {
    fn back_up(&self, cluster_id: &str, file: &Path) -> Result<()> {
        let region = self.any_folder(cluster_id);
        let (mut hsm, _) = self.one_of(&region)?;
        // The cluster of `up` has a backup key of its own, even if the region file names none.
        let is_allowed = self.fleet.is_some() || !clusters::is_made_by_api(&region);
        let fleet = is_allowed && region.description().map_err(later)?.fleet.is_some();
        hsm.back_up(file, fleet).map_err(failure)
    }

    fn describe(&self, file: &Path) -> std::result::Result<BackupMetadata, String> {
        let told = describe_backup(file).map_err(|e| e.to_string())?;
        Ok(BackupMetadata {
            mode: mode_name(told.fips).to_owned(),
            cluster_certificate: pem::encode("CERTIFICATE", &told.cluster_certificate),
            trust_anchor: pem::encode("CERTIFICATE", &told.trust_anchor),
        })
    }

    fn restore_hsm(
        &self,
        cluster_id: &str,
        place: &HsmPlacement,
        policy: JoinPolicy,
        file: &Path,
    ) -> Result<()> {
        let region = self.folder(cluster_id);
        let mut description = region.description().map_err(later)?;
        let told = describe_backup(file).map_err(|e| ProvisionError::Refused(e.to_string()))?;
        // HSMs that join check the cluster by it.
        let anchor = pem::encode("CERTIFICATE", &told.trust_anchor);
        let path = region.customer_ca().certificate;
        write_atomically(&path, anchor.as_bytes()).map_err(|e| later(e.into()))?;
        self.describe_place(&region, &mut description, place, policy, true)?;
        stop_point("restore-hsm:described");

        let Some(hsm) = description.hsms.iter().find(|hsm| hsm.hsm_id == place.hsm_id).cloned()
        else {
            return Err(ProvisionError::Later("it has left meanwhile".to_owned()));
        };
        for started in fleet::start(&region, &description, std::slice::from_ref(&hsm), false) {
            if let Started::Now(child) = started.map_err(later)? {
                self.adopt_child(child);
            }
        }
        let mut administration = Administration::connect(&region, &hsm).map_err(later)?;
        let mut status = administration.status().map_err(later)?;
        if status.state() == HsmState::Waiting {
            administration.give_backup(file, true).map_err(failure)?;
            stop_point("restore-hsm:restored");
            status = administration.status().map_err(later)?;
        }
        // The owner certified the original cluster, so HSMs and clients use its id.
        if description.cluster_id != status.cluster_id && !status.cluster_id.is_empty() {
            description.cluster_id.clone_from(&status.cluster_id);
            region.describe(&description).map_err(later)?;
        }
        match status.state() {
            HsmState::Serving => Ok(()),
            state => Err(ProvisionError::Later(members::word(state).to_owned())),
        }
    }
}
