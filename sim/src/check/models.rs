//! Sequential models of one key and one user, for [`super::linear`].

use super::linear::Model;

/// One token key, named by a unique label; or one login, which is made, used and ended.
pub struct KeyModel;

/// A key's state, and how many keys carry its label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum KeyLifecycle {
    /// Not made yet.
    Never,
    /// It exists.
    Present,
    /// Destroyed.
    Gone,
}

/// An operation on a key, with its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyOperation {
    /// Made.
    Created,
    /// A search for its label found this many.
    Found(u64),
    /// It was used.
    Used,
    /// The HSM said that there is no such key.
    Missing,
    /// Destroyed.
    Destroyed,
    /// Not known: perhaps it was destroyed.
    MaybeDestroyed,
}

impl Model for KeyModel {
    type State = KeyLifecycle;
    type Operation = KeyOperation;

    fn initial(&self) -> KeyLifecycle {
        KeyLifecycle::Never
    }

    fn step(&self, life: &KeyLifecycle, operation: &KeyOperation) -> Vec<KeyLifecycle> {
        use KeyOperation as K;
        match (operation, life) {
            // A key is never created twice, and never comes back.
            (K::Created, KeyLifecycle::Never) => vec![KeyLifecycle::Present],
            (K::Found(1) | K::Used, KeyLifecycle::Present) => vec![KeyLifecycle::Present],
            (K::Found(0) | K::Missing, KeyLifecycle::Never | KeyLifecycle::Gone) => vec![*life],
            (K::Destroyed, KeyLifecycle::Present) => vec![KeyLifecycle::Gone],
            (K::MaybeDestroyed, KeyLifecycle::Present) => {
                vec![KeyLifecycle::Present, KeyLifecycle::Gone]
            }
            (K::MaybeDestroyed, _) => vec![*life],
            _ => vec![],
        }
    }
}

/// One user, whose passwords are numbers.
pub struct UserModel {
    /// Failed logins in a row that lock.
    pub failures_max: u32,
    /// The most concurrent logins. Each is charged before it is checked, so the user may seem locked that many failures
    /// early.
    pub at_once: u32,
}

/// A user's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct UserState {
    /// Password; `None`: no such user.
    pub password: Option<u64>,
    /// Failed logins since the last good one.
    pub failures: u32,
}

/// An operation on a user, with its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserOperation {
    /// Made, with this password.
    Created(u64),
    /// The password was changed, which unlocks.
    Changed(u64),
    /// Removed.
    Deleted,
    /// Logged in with this password.
    LoggedIn(u64),
    /// The password was refused.
    Refused(u64),
    /// Locked: no password would do.
    Locked,
    /// A login had no answer.
    LoginLost(u64),
    /// The HSM said that the user exists already.
    Exists,
    /// The HSM said that there is no such user.
    Absent,
}

impl Model for UserModel {
    type State = UserState;
    type Operation = UserOperation;

    fn initial(&self) -> UserState {
        UserState { password: None, failures: 0 }
    }

    fn step(&self, account: &UserState, operation: &UserOperation) -> Vec<UserState> {
        use UserOperation as U;
        let UserState { password, failures } = *account;
        let open = failures < self.failures_max;
        let charged = UserState { failures: failures + 1, ..*account };
        let refunded = UserState { failures: 0, ..*account };
        match *operation {
            U::Created(new) if password.is_none() => {
                vec![UserState { password: Some(new), failures: 0 }]
            }
            U::Changed(new) if password.is_some() => {
                vec![UserState { password: Some(new), failures: 0 }]
            }
            U::Deleted if password.is_some() => vec![UserState { password: None, failures: 0 }],
            U::LoggedIn(given) if password == Some(given) && open => vec![refunded],
            U::Refused(_) if password.is_none() => vec![*account],
            // The HSM charges first and compares later, so the password may have changed in between.
            U::Refused(given) if password != Some(given) && open => vec![charged],
            U::Locked if failures + self.at_once > self.failures_max => vec![*account],
            // Perhaps never charged; perhaps charged, and given back or not.
            U::LoginLost(given) if open && password == Some(given) => {
                vec![*account, charged, refunded]
            }
            // Charged while it was open, or judged right by an HSM that was cut off, and only now known:
            // it counts as a success now.
            U::LoginLost(given) if password == Some(given) => vec![*account, refunded],
            U::LoginLost(_) if open && password.is_some() => vec![*account, charged],
            U::LoginLost(_) => vec![*account],
            U::Exists if password.is_some() => vec![*account],
            U::Absent if password.is_none() => vec![*account],
            _ => vec![],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::linear::{Call, CheckResult, check};

    fn after_each_other<O: Clone>(operations: &[O]) -> Vec<Call<O>> {
        (0..)
            .zip(operations)
            .map(|(at, operation)| Call {
                from: at * 10,
                until: Some(at * 10 + 5),
                operation: operation.clone(),
            })
            .collect()
    }

    #[test]
    fn a_destroyed_key_does_not_come_back() {
        use KeyOperation as K;
        let life = [K::Created, K::Used, K::Found(1), K::Destroyed, K::Missing, K::Found(0)];
        assert_eq!(check(&KeyModel, after_each_other(&life)), CheckResult::Linearizable);
        for wrong in [
            &[K::Created, K::Destroyed, K::Used][..],
            &[K::Created, K::Missing],
            &[K::Created, K::Found(2)],
            &[K::Created, K::Created],
            &[K::Used],
        ] {
            assert_eq!(
                check(&KeyModel, after_each_other(wrong)),
                CheckResult::Impossible,
                "{wrong:?}"
            );
        }
    }

    #[test]
    fn a_sixth_guess_is_refused_before_it_is_looked_at() {
        use UserOperation as U;
        let user = UserModel { failures_max: 5, at_once: 1 };
        let mut history = vec![U::Created(1)];
        history.extend([U::Refused(2); 5]);
        history.extend([U::Locked, U::Changed(3), U::LoggedIn(3)]);
        assert_eq!(check(&user, after_each_other(&history)), CheckResult::Linearizable);
        let mut reset = vec![U::Created(1)];
        reset.extend([U::Refused(2); 6]);
        assert_eq!(check(&user, after_each_other(&reset)), CheckResult::Impossible);
        let stale = [U::Created(1), U::Changed(2), U::LoggedIn(1)];
        assert_eq!(check(&user, after_each_other(&stale)), CheckResult::Impossible);
    }
}
