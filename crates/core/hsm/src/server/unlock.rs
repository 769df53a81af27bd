//! The owner unlocks an admin, or replaces an admin's lost key, with a signature of customerCA's key.

use strongroom_vault::requests::{AdminKey, RequestCommand};
use strongroom_vault::{Command, Replicator as _, Role, State};
use strongroom_wire::admin::{LockedAdmin, UnlockAdmin};
use strongroom_wire::ownership::{REPLACE_KEY_INFO, ReplaceAdminKey};

use super::owner_requests::{catch_up, check_signature, propose_signed, user_named};
use super::supervision::open;
use crate::hsm::{ClientComponents, Hsm, Member};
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

/// Checks the owner's signature and the admin's password, and commits the new key.
pub(crate) fn replace_admin_key(
    hsm: &Hsm,
    (member, service): (&Member, &ClientComponents),
    request: ReplaceAdminKey,
) -> AdminResult {
    catch_up(member)?;
    let state = member.node.state().read();
    let owner =
        check_signature(&state, &request.statement(state.cluster_id()), &request.signature)?;
    let user = user_named(&state, &request.name)?;
    state.check_key_replacement(user, &request.public_key)?;
    drop(state);
    let password = open(hsm, REPLACE_KEY_INFO, &request.sealed_password)?;
    let epoch = service.engine.prove_admin_for_owner(&request.name, password.as_bytes())?;
    let key = AdminKey { user, epoch, public_key: request.public_key };
    propose_signed(member, owner, RequestCommand::ReplaceKey(key).into())?;
    tracing::warn!(admin = request.name, "the owner has replaced an admin's signing key");
    Ok(())
}
