//! The owner unlocks an admin, with a signature of customerCA's key.

use strongroom_vault::{Command, Replicator as _, Role, State};
use strongroom_wire::admin::{LockedAdmin, UnlockAdmin};

use super::owner_requests::check_signature;
use crate::hsm::Member;
use crate::service::propose;

/// The admins that failed logins have locked.
pub(crate) fn locked_admins(state: &State) -> Vec<LockedAdmin> {
    let locked = state.users().filter(|user| user.role == Role::Admin && user.is_locked());
    locked.map(|user| LockedAdmin { name: user.name.clone(), epoch: user.epoch }).collect()
}

/// Checks the owner's signature, and commits the unlocking.
pub(crate) fn unlock_admin(member: &Member, request: &UnlockAdmin) -> Result<(), String> {
    let admin =
        request.admin.as_ref().ok_or("invalid request: it does not name the admin to unlock")?;
    member.node.read_barrier().map_err(|e| e.to_string())?;
    let command = {
        let state = member.node.state().read();
        let user = state
            .user_by_name(&admin.name)
            .ok_or_else(|| format!("the cluster has no user named {:?}", admin.name))?;
        // Before the log has the command: an older HSM would stop at it.
        state.unlockable_admin(user.id, admin.epoch).map_err(|refusal| refusal.message)?;
        let statement = admin.unlock_statement(state.cluster_id());
        check_signature(&state, statement.as_bytes(), &request.signature)?;
        Command::UnlockAdmin { user: user.id, epoch: admin.epoch }
    };
    propose(&*member.node, command).map_err(|e| e.to_string())?;
    tracing::warn!(admin = admin.name, "the owner has unlocked an admin");
    Ok(())
}
