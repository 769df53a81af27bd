//! The owner unlocks an admin, with a signature of customerCA's key.

use strongroom_vault::{Command, Replicator as _, Role, State};
use strongroom_wire::admin::{LockedAdmin, UnlockAdmin};

use super::owner_requests::{check_signature, propose_signed, user_named};
use crate::hsm::Member;
use crate::server::refusal::{AdminRefusal, AdminResult};

/// The admins that failed logins have locked.
pub(crate) fn locked_admins(state: &State) -> Vec<LockedAdmin> {
    let locked = state.users().filter(|user| user.role == Role::Admin && user.is_locked());
    locked.map(|user| LockedAdmin { name: user.name.clone(), epoch: user.epoch }).collect()
}

/// Checks the owner's signature, and commits the unlocking.
pub(crate) fn unlock_admin(member: &Member, request: &UnlockAdmin) -> AdminResult {
    let admin = request.admin.as_ref().ok_or_else(|| {
        AdminRefusal::invalid("invalid request: it does not name the admin to unlock")
    })?;
    member.node.read_barrier()?;
    let state = member.node.state().read();
    let user = user_named(&state, &admin.name)?;
    // Before the log has the command: an older HSM would stop at it.
    state.unlockable_admin(user, admin.epoch)?;
    let statement = admin.unlock_statement(state.cluster_id());
    let owner = check_signature(&state, statement.as_bytes(), &request.signature)?;
    drop(state);
    propose_signed(member, owner, Command::UnlockAdmin { user, epoch: admin.epoch })?;
    tracing::warn!(admin = admin.name, "the owner has unlocked an admin");
    Ok(())
}
