//! The opened recovery kit, for as long as one command runs.

use strongroom_kit::RecoveryKit;
use strongroom_protocols::server::ServerRequest;
use strongroom_provisioner::Result;
use strongroom_provisioner::admin::ownership_of;
use strongroom_provisioner::directory::OwnerDir;
use strongroom_provisioner::driver::connect_to_leader;
use strongroom_provisioner::driver::{self, ServerClient};
use strongroom_vault::level::RECORDS_OWNER_COMMANDS;
use strongroom_wire::ownership::{KitOrigin, Ownership};

/// What a command has that acts as the owner. A function that signs nothing takes only the directory.
pub struct OwnerSession {
    /// The directory, through which servers are called as their owner.
    pub dir: OwnerDir,
    /// The owner's keys.
    pub kit: RecoveryKit,
}

impl OwnerSession {
    /// Calls the servers of `dir` as the owner of this kit.
    pub fn new(dir: &OwnerDir, kit: RecoveryKit) -> Result<Self> {
        Ok(Self { dir: dir.as_owner(&kit)?, kit })
    }

    /// Changes the cluster's settings. `action` is for the audit log.
    pub(crate) fn edit_ownership(
        &self,
        action: String,
        change: impl FnOnce(&mut Ownership) -> Result,
    ) -> Result {
        let (mut leader, status) = connect_to_leader(&self.dir, &self.dir.description()?.hsms)?;
        let present = ownership_of(&status)?;
        let mut changed = present.clone();
        change(&mut changed)?;
        if changed == present { Ok(()) } else { leader.set_ownership(&self.kit, changed, action) }
    }

    /// The same, and waits for the servers. Returns those that have not confirmed the result.
    pub(crate) fn change_ownership(
        &self,
        action: String,
        change: impl FnOnce(&mut Ownership) -> Result,
    ) -> Result<Vec<String>> {
        self.edit_ownership(action, change)?;
        let hsms = self.dir.description()?.hsms;
        let confirmed =
            driver::in_parallel(&hsms, |hsm| driver::connect(&self.dir, hsm)?.current_status());
        Ok(hsms
            .iter()
            .zip(confirmed)
            .filter(|(_, it)| it.is_err())
            .map(|(hsm, _)| hsm.whereabouts())
            .collect())
    }

    /// Tells the cluster who holds this kit, for its reports. An older cluster can't keep that.
    pub fn record_holders(&self) -> Result {
        let (mut leader, status) = connect_to_leader(&self.dir, &self.dir.description()?.hsms)?;
        let Ok(present) = ownership_of(&status) else { return Ok(()) };
        let (holders, mut changed) = (self.kit.holders(), present.clone());
        note_holders(&mut changed, &self.kit, status.level);
        // Files with other holders go on working, whichever the owner has opened this time.
        let has_other_files = match present.kit_origin() {
            KitOrigin::Unknown => false,
            KitOrigin::Original => {
                (&present.holders, present.threshold) != (&holders.names, holders.threshold)
            }
            KitOrigin::Split => true,
        };
        if has_other_files {
            changed.set_kit_origin(KitOrigin::Split);
        }
        if changed == present && present.version > 0 {
            return Ok(());
        }
        leader.set_ownership(
            &self.kit,
            changed,
            format!("record-holders {}", holders.names.join("+")),
        )
    }

    /// Names the owner in the audit log, for a command that need not send a server any other request.
    pub fn record_command(&self, command: &str) -> Result {
        let (description, request) =
            (self.dir.description()?, ServerRequest::RecordCommand(command.to_owned()));
        let (_, status) = connect_to_leader(&self.dir, &description.hsms)?;
        match ServerClient::of(&self.dir, description.hsm(&status.hsm_id)?) {
            Some(leader) if !leader.call(&ServerRequest::Describe)?.is_version_0_3() => {
                leader.call(&request).map(drop)
            }
            _ => Ok(()),
        }
    }
}

/// Puts a kit's holders into the settings of a cluster at this level.
pub(crate) fn note_holders(ownership: &mut Ownership, kit: &RecoveryKit, level: u32) {
    (ownership.holders, ownership.threshold) =
        (kit.holders().names.clone(), kit.holders().threshold);
    ownership.set_kit_origin(if level >= RECORDS_OWNER_COMMANDS {
        kit.origin()
    } else {
        KitOrigin::Unknown
    });
}
