//! Permissions.
//!
//! [`State::authorise`] runs when a change is proposed or a key is used, and again inside [`State::apply`] on the
//! entry's actor, so a change fails if its permission has ended in between. It looks at roles, ownership and an
//! object's attributes, never at passwords: the engine has checked those before it opens a login.
//!
//! | | `cloudhsm` | `token` |
//! |---|---|---|
//! | crypto user | owns, sees and uses its objects; sees and uses what is shared with it, and all public keys | all objects |
//! | admin | sees all keys' metadata, uses none; users; CKA_TRUSTED | (SO) public objects; PINs |
//! | auditor | reads audit logs; sees no object | |
//! | no login | sees and uses objects with CKA_PRIVATE false | the same, and makes and changes them |

mod objects;
#[cfg(test)]
mod tests;

use cryptoki_sys::*;

use crate::refusal::prohibited;
use crate::{
    Actor, AttributeFlags, LoginId, Object, ObjectMetadata, Personality, Phase, Refusal, Role,
    State, User, UserId,
};

/// An actor, resolved against the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Principal {
    /// The HSM itself, or its provisioner.
    System,
    /// A connection without a login.
    Anonymous,
    /// An open login.
    User {
        /// The login.
        login: LoginId,
        /// The login's user.
        user: UserId,
        /// The user's role.
        role: Role,
    },
}

impl Principal {
    /// The user logged in; nobody without a login.
    #[must_use]
    pub fn user(&self) -> Option<UserId> {
        match self {
            Self::User { user, .. } => Some(*user),
            Self::System | Self::Anonymous => None,
        }
    }

    /// The role logged in under.
    #[must_use]
    pub fn role(&self) -> Option<Role> {
        match self {
            Self::User { role, .. } => Some(*role),
            Self::System | Self::Anonymous => None,
        }
    }
}

/// An action to authorise. Objects may be token objects or an engine's session objects.
#[derive(Clone, Copy, Debug)]
pub enum Action<'a> {
    /// Make an object with this metadata.
    Create {
        /// The new object's metadata.
        meta: &'a ObjectMetadata,
    },
    /// Know of an object: find it, read its attributes.
    See(&'a Object),
    /// Use a key in an operation that needs this flag (`Flags::SIGN`, …).
    Use {
        /// The key.
        object: &'a Object,
        /// The required flag.
        flag: AttributeFlags,
    },
    /// C_WrapKey.
    Wrap {
        /// The wrapping key.
        wrapping: &'a Object,
        /// The key to be wrapped.
        target: &'a Object,
    },
    /// Act as an object's owner in a way that no other action covers: give it a new version, replicate it.
    Own(&'a Object),
    /// Copy an object. [`Action::Create`] and [`attributes::copy`](crate::attributes::copy) govern the copy itself.
    Copy(&'a Object),
    /// Destroy an object.
    Destroy(&'a Object),
    /// Give an object other metadata.
    ChangeMeta {
        /// The object as it is.
        object: &'a Object,
        /// The new metadata.
        new: &'a ObjectMetadata,
    },
    /// Create and delete users (`cloudhsm`).
    ManageUsers,
    /// Read and write one's own records.
    KeepRecords,
    /// Give this user a new password.
    ChangePassword(&'a User),
    /// Set the user's PIN as SO (`token`).
    InitPin,
    /// Create the cluster, give it its owner.
    SetUp,
    /// Decide for the cluster: join and cut-off policy, recovery keys, approval, its certificate.
    Govern,
    /// Read the audit logs.
    ReadAudit,
    /// Prune the audit logs.
    PruneAudit,
    /// Keep the cluster going: members, secrets, failures counted during a cut-off.
    Maintain,
    /// Give the first admin its password.
    Activate,
    /// C_InitToken; whether the SO's PIN was right is in the command's epoch.
    InitToken,
    /// Try a password; open a login after the hash was right.
    LogIn,
    /// End a login of this user.
    CloseLogin(UserId),
}

impl State {
    /// Resolves an actor to its current principal.
    ///
    /// # Errors
    /// CKR_USER_NOT_LOGGED_IN if the login has ended: it was closed, the user was deleted, or the password changed.
    pub fn principal(&self, actor: Actor) -> Result<Principal, Refusal> {
        let id = match actor {
            Actor::System => return Ok(Principal::System),
            Actor::Anonymous => return Ok(Principal::Anonymous),
            Actor::Login(id) => id,
        };
        let login = self.login(id).ok_or_else(Refusal::login_ended)?;
        let user = self.user_of_login(login).ok_or_else(Refusal::login_ended)?;
        Ok(Principal::User { login: id, user: user.id, role: user.role })
    }

    /// Whether `who` may do `action` in the present state.
    ///
    /// # Errors
    /// With the CKR_ code that PKCS#11 has for the case: CKR_USER_NOT_LOGGED_IN, CKR_OBJECT_HANDLE_INVALID or
    /// CKR_KEY_HANDLE_INVALID for objects that `who` may not see, CKR_KEY_FUNCTION_NOT_PERMITTED,
    /// CKR_KEY_UNEXTRACTABLE, CKR_KEY_NOT_WRAPPABLE, CKR_ACTION_PROHIBITED, CKR_ATTRIBUTE_READ_ONLY.
    pub fn authorise(&self, who: &Principal, action: &Action<'_>) -> Result<(), Refusal> {
        match action {
            Action::Create { meta } => self.may_create(who, meta),
            Action::See(object) if self.sees(who, object) => Ok(()),
            Action::See(_) => Err(Refusal::no_such_object()),
            Action::Use { object, flag } => self.may_use(who, object, *flag),
            Action::Wrap { wrapping, target } => self.may_wrap(who, wrapping, target),
            Action::Own(object) => self.owns(who, object),
            Action::Copy(object) => {
                self.owns(who, object)?;
                if self.is_guarded(object.handle) {
                    Err(prohibited("cannot copy a key that has a quorum or a key policy"))
                } else {
                    Ok(())
                }
            }
            Action::Destroy(object) => {
                self.owns(who, object)?;
                self.check_no_dependants(object.handle)?;
                if object.meta.flags.contains(AttributeFlags::DESTROYABLE) {
                    Ok(())
                } else {
                    Err(prohibited("cannot destroy the object: its CKA_DESTROYABLE is false"))
                }
            }
            Action::ChangeMeta { object, new } => self.may_change(who, object, new),
            Action::KeepRecords => match who.role() {
                Some(Role::CryptoUser) => Ok(()),
                Some(_) => Err(prohibited("only crypto users may read or write records")),
                None => Err(Refusal::not_logged_in()),
            },
            Action::ChangePassword(user) if who.user() == Some(user.id) => {
                self.require_current_password(who)
            }
            Action::ChangePassword(user) if user.role == Role::Admin => {
                self.authorise(who, &Action::ManageUsers)?;
                self.require_current_password(who)
            }
            Action::ManageUsers | Action::ChangePassword(_) => {
                self.require_cloudhsm()?;
                needs_role(who, Role::Admin)
            }
            Action::InitPin => {
                self.require_generic_token()?;
                // PKCS#11, C_InitPIN: "can only be called in the 'R/W SO Functions' state. An
                // attempt to call C_InitPIN from a session in any other state fails with error
                // CKR_USER_NOT_LOGGED_IN."
                if who.role() == Some(Role::Admin) {
                    Ok(())
                } else {
                    Err(Refusal::new(CKR_USER_NOT_LOGGED_IN, "log in as the SO first"))
                }
            }
            Action::SetUp if *who == Principal::System => Ok(()),
            Action::SetUp => Err(prohibited("only the HSM's provisioner may set up a cluster")),
            Action::Govern => {
                self.in_phase(Phase::Active)?;
                needs_role(who, Role::Admin)
            }
            Action::ReadAudit if who.role() == Some(Role::Auditor) => Ok(()),
            Action::ReadAudit | Action::PruneAudit => match who.role() {
                Some(Role::Admin | Role::ApplianceUser) => Ok(()),
                Some(_) => Err(prohibited(
                    "only an admin may prune audit logs, and only an admin or an auditor may read them",
                )),
                None => Err(Refusal::not_logged_in()),
            },
            Action::Maintain if *who != Principal::System => {
                Err(prohibited("only the cluster's HSMs may do this"))
            }
            Action::Maintain if self.cluster.is_none() => {
                Err(prohibited("the cluster is not created yet"))
            }
            Action::Maintain => Ok(()),
            Action::Activate => {
                self.require_cloudhsm()?;
                self.in_phase(Phase::Initialized)
            }
            Action::InitToken => self.require_generic_token(),
            Action::LogIn => self.in_phase(Phase::Active),
            Action::CloseLogin(user) => {
                if *who == Principal::System || who.user() == Some(*user) {
                    Ok(())
                } else {
                    Err(prohibited("you cannot log out another user"))
                }
            }
        }
    }

    /// Whether a login was made with a password that a rotation has replaced since.
    #[must_use]
    pub fn has_previous_password(&self, login: LoginId) -> bool {
        self.login(login)
            .filter(|login| login.verified.is_none())
            .is_some_and(|login| self.user(login.user).is_some_and(|user| login.epoch < user.epoch))
    }

    /// A token, a key or the previous password must not be enough to keep the account.
    pub(crate) fn require_current_password(&self, who: &Principal) -> Result<(), Refusal> {
        match who {
            Principal::User { login, .. }
                if self.login(*login).is_some_and(|it| it.verified.is_some()) =>
            {
                Err(prohibited(
                    "a login by token or key cannot change the user's credentials: log in by password, or ask an admin",
                ))
            }
            Principal::User { login, .. } if self.has_previous_password(*login) => Err(prohibited(
                "you logged in with your previous password: log in with the current one to do this",
            )),
            _ => Ok(()),
        }
    }

    pub(crate) fn in_phase(&self, phase: Phase) -> Result<(), Refusal> {
        if self.phase() == phase {
            return Ok(());
        }
        Err(match self.phase() {
            Phase::Uninitialized if self.personality().is_generic_token() => Refusal::new(
                CKR_USER_PIN_NOT_INITIALIZED,
                "the token is not initialised: call C_InitToken",
            ),
            Phase::Uninitialized => {
                prohibited("the cluster is not initialised: its owner must call InitializeCluster")
            }
            Phase::Initialized => {
                prohibited("the cluster is not activated: run `cloudhsm-cli cluster activate`")
            }
            Phase::Active => prohibited("the cluster is active already"),
        })
    }

    pub(crate) fn require_cloudhsm(&self) -> Result<(), Refusal> {
        if self.personality() == Personality::CloudHsm {
            return Ok(());
        }
        Err(Refusal::new(
            CKR_FUNCTION_NOT_SUPPORTED,
            "this needs a CloudHSM cluster, and this HSM is a plain PKCS#11 token",
        ))
    }

    fn require_generic_token(&self) -> Result<(), Refusal> {
        if self.personality().is_generic_token() {
            return Ok(());
        }
        Err(Refusal::new(
            CKR_FUNCTION_NOT_SUPPORTED,
            "a CloudHSM cluster does not support C_InitToken and C_InitPIN: use cloudhsm-cli",
        ))
    }
}

fn needs_role(who: &Principal, role: Role) -> Result<(), Refusal> {
    match who.role() {
        Some(has) if has == role => Ok(()),
        None => Err(Refusal::not_logged_in()),
        Some(_) => Err(prohibited("only an admin may do this")),
    }
}
