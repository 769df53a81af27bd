//! Dispatches the commands of [`crate::lifecycle`].

use super::Reply;
use crate::level::KEEPS_DELETED_KEYS;
use crate::lifecycle::LifecycleCommand;
use crate::quorum::Service;
use crate::{Handle, Principal, Role, State};

impl State {
    pub(super) fn execute_lifecycle(
        &mut self,
        who: &Principal,
        command: LifecycleCommand,
    ) -> Reply {
        self.require_level(KEEPS_DELETED_KEYS)?;
        self.require_cloudhsm()?;
        match command {
            LifecycleCommand::SetDeletionPolicy { keep_seconds } => {
                self.set_deletion_policy(who, keep_seconds)
            }
            LifecycleCommand::Undelete { keys, allow_duplicates } => {
                self.undelete(who, &keys, allow_duplicates)
            }
            LifecycleCommand::Purge { keys } => self.purge(who, &keys),
            LifecycleCommand::Expire => self.expire_deleted(who),
            LifecycleCommand::UndeleteUser { name, role, new_name, verifier } => {
                self.undelete_user(who, (&name, role), &new_name, verifier)
            }
            LifecycleCommand::Transfer { keys, to } => self.transfer(who, &keys, &to),
            LifecycleCommand::TransferAndDeleteUser { name, role, to } => {
                self.transfer_and_delete_user(who, (&name, role), &to)
            }
            LifecycleCommand::Rescue { set, blobs, settings } => {
                self.rescue(who, set, blobs, &settings)
            }
            LifecycleCommand::InsertVersions { existing, versions } => {
                self.insert_versions(who, existing, versions)
            }
        }
    }

    /// The quorum service and key of such a command. A transfer carries the approvals of its keys itself.
    pub(super) fn lifecycle_service(
        &self,
        who: &Principal,
        command: &LifecycleCommand,
    ) -> Option<(Service, Handle)> {
        let is_admin = who.role() == Some(Role::Admin);
        let service = match command {
            LifecycleCommand::Expire => return None,
            LifecycleCommand::SetDeletionPolicy { .. } | LifecycleCommand::Purge { .. } => {
                Service::Cluster
            }
            // It takes the name from that version, as a rotation does.
            LifecycleCommand::InsertVersions { existing: Some((key, _)), .. } if !is_admin => {
                return self.management_of(who, self.approving_version(*key));
            }
            LifecycleCommand::Undelete { .. }
            | LifecycleCommand::UndeleteUser { .. }
            | LifecycleCommand::Transfer { .. }
            | LifecycleCommand::TransferAndDeleteUser { .. }
            | LifecycleCommand::Rescue { .. }
            | LifecycleCommand::InsertVersions { .. } => Service::User,
        };
        is_admin.then_some((service, Handle(0)))
    }
}
