//! The last entry that a restore would miss. A server makes a backup when that entry is newer than its newest backup.

use crate::level::STORES_LAST_CHANGE;
use crate::requests::RequestCommand;
use crate::user_records::USAGE_PREFIX;
use crate::{Command, LogIndex, State};

impl State {
    /// The last entry that changed what a restore brings back. Below level 3 it is not stored, and a state that was
    /// just loaded returns its last entry.
    #[must_use]
    pub fn last_change(&self) -> LogIndex {
        self.last_change
    }

    /// The entry that is being applied is such a change.
    pub(crate) fn note_change(&mut self) {
        self.last_change = self.progress.applied;
        if self.level() >= STORES_LAST_CHANGE {
            self.progress.last_change = self.last_change;
        }
    }

    pub(crate) fn load_last_change(&mut self) {
        let stored = Some(self.progress.last_change).filter(|index| index.0 > 0);
        self.last_change = stored.unwrap_or(self.progress.applied);
    }
}

impl Command {
    /// Whether its success calls for a new backup. Logins, uses of keys and the passing of time don't.
    pub(crate) fn needs_backup(&self) -> bool {
        match self {
            Self::Approved { command, .. }
            | Self::Requested { command, .. }
            | Self::OwnerSigned { command, .. } => command.needs_backup(),
            Self::Lifecycle(command) => **command != crate::lifecycle::LifecycleCommand::Expire,
            // A restored cluster makes the links again.
            Self::WholeKey(command) => command.handle().is_some(),
            Self::Request(command) => matches!(
                **command,
                RequestCommand::SetEnforcement(_)
                    | RequestCommand::SetApprovers { .. }
                    | RequestCommand::UnlockByKey(_)
                    | RequestCommand::ReplaceKey(_)
            ),
            Self::WriteRecords { transaction } => {
                !transaction.deletes.is_empty()
                    || transaction.puts.iter().any(|put| {
                        !(put.name.starts_with(USAGE_PREFIX)
                            && put.add.is_empty()
                            && put.destroy.is_empty())
                    })
            }
            Self::UseKey { .. }
            | Self::GenerateToken { .. }
            | Self::DeleteTokens { .. }
            | Self::LeaseUses { .. }
            | Self::Tick { .. }
            | Self::RefundCharge { .. }
            | Self::ConfirmCharge { .. }
            | Self::ChargeLogin { .. }
            | Self::OpenLogin { .. }
            | Self::AdoptLogin { .. }
            | Self::OpenWorkloadLogin { .. }
            | Self::SeeLogins { .. }
            | Self::RefundLogin { .. }
            | Self::CloseLogins { .. }
            | Self::RequestJoin { .. }
            | Self::ApproveJoin { .. }
            | Self::BeginLeave { .. }
            | Self::CancelLeave { .. }
            | Self::ReleaseMember { .. }
            | Self::Remask { .. }
            | Self::MergeFailures { .. }
            | Self::ReportUses(_)
            | Self::CommitAuditHead { .. } => false,
            // Members count too: a restore asks those of its backup whether they still run.
            Self::SetQuorumValue { .. }
            | Self::SetTokenTimeouts { .. }
            | Self::ChangeSigner { .. }
            | Self::CreateShared { .. }
            | Self::ShareObject { .. }
            | Self::RegisterTrustAnchor { .. }
            | Self::DeregisterTrustAnchor { .. }
            | Self::SetMtlsEnforcement { .. }
            | Self::SetRules { .. }
            | Self::RotateKeys { .. }
            | Self::InsertObject { .. }
            | Self::InsertUser { .. }
            | Self::RunSchedule { .. }
            | Self::ConfirmClock
            | Self::AcceptLoss
            | Self::UnlockAdmin { .. }
            | Self::SetOwnership { .. }
            | Self::ResetAdminPassword { .. }
            | Self::ResetGatewayUser { .. }
            | Self::CreateCluster { .. }
            | Self::InitialiseCluster { .. }
            | Self::ActivateCluster { .. }
            | Self::InitToken { .. }
            | Self::InitPin { .. }
            | Self::CreateUser { .. }
            | Self::ChangeTrust { .. }
            | Self::DeleteUser { .. }
            | Self::ChangePassword { .. }
            | Self::RotatePassword { .. }
            | Self::CreateObjects { .. }
            | Self::DestroyObject { .. }
            | Self::SetMeta { .. }
            | Self::AddMember { .. }
            | Self::RemoveMember { .. }
            | Self::UpdateMember { .. }
            | Self::SetJoinPolicy { .. }
            | Self::SetCutOffPolicy { .. }
            | Self::SetSecurityGroup { .. }
            | Self::SetQuota { .. }
            | Self::RaiseLevel { .. }
            | Self::SetRecoveryKeys { .. }
            | Self::RotateSecrets { .. }
            | Self::InstallClusterCertificate { .. }
            | Self::Recovered { .. }
            | Self::SetAuditPolicy { .. }
            | Self::SetSecurityDomain { .. } => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestVault, aes};
    use crate::user_records::{RecordTransaction, RecordWrite};
    use crate::{Actor, Personality};

    #[test]
    fn keys_raise_the_last_change_and_logins_do_not() {
        let mut vault = TestVault::cluster(1);
        let alice = vault.crypto_user("alice");
        assert!(vault.state.last_change() < vault.state.applied());
        vault.object(alice, aes(Personality::CloudHsm));
        let created = vault.state.applied();
        vault.must(
            Actor::Anonymous,
            Command::ChargeLogin { name: "alice".to_owned(), role: crate::Role::CryptoUser },
        );
        assert_eq!(vault.state.last_change(), created);
        assert_eq!(
            vault.state.progress.last_change,
            LogIndex(0),
            "a released level stores nothing new"
        );
    }

    #[test]
    fn usage_records_need_no_backup() {
        let write = |name: &str| {
            let puts = vec![RecordWrite { name: name.to_owned(), ..RecordWrite::default() }];
            Command::WriteRecords {
                transaction: RecordTransaction { puts, ..RecordTransaction::default() },
            }
        };
        assert!(write("key/1").needs_backup());
        assert!(!write("usage/key/1").needs_backup());
    }
}
