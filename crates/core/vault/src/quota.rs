//! A cluster's capacity, as its HSM type limits it.

use cryptoki_sys::{CKO_PRIVATE_KEY, CKO_PUBLIC_KEY, CKO_SECRET_KEY, CKR_DEVICE_MEMORY};

use crate::limits::{OBJECTS_MAX, USERS_MAX};
use crate::{ObjectMetadata, Refusal, State};

/// A cluster's quota. 0 means the limit in [`crate::limits`]. Lowering it deletes nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quota {
    /// Keys on the token; both halves of a pair count.
    pub keys: u32,
    /// The keys that are halves of a pair.
    pub asymmetric_keys: u32,
    /// Users, the HSMs' own among them.
    pub users: u32,
}

fn is_asymmetric(class: u64) -> bool {
    matches!(class, CKO_PRIVATE_KEY | CKO_PUBLIC_KEY)
}

fn is_key(class: u64) -> bool {
    class == CKO_SECRET_KEY || is_asymmetric(class)
}

/// A limit on the objects of some classes.
#[derive(Clone, Copy)]
pub(crate) struct ObjectLimit {
    pub(crate) max: usize,
    pub(crate) counts: fn(u64) -> bool,
}

impl State {
    /// The limits that [`Self::has_room_for`] enforces.
    pub(crate) fn object_limits(&self) -> impl Iterator<Item = ObjectLimit> {
        let quota = self.quota();
        let limits = [
            ObjectLimit { max: OBJECTS_MAX, counts: |_| true },
            ObjectLimit { max: quota.keys as usize, counts: is_key },
            ObjectLimit { max: quota.asymmetric_keys as usize, counts: is_asymmetric },
        ];
        limits.into_iter().filter(|limit| limit.max != 0)
    }

    /// The quota of the cluster's HSM type.
    #[must_use]
    pub fn quota(&self) -> Quota {
        self.topology.as_ref().map_or(Quota::default(), |topology| topology.quota)
    }

    /// How many users the cluster can have.
    #[must_use]
    pub fn users_max(&self) -> usize {
        match self.quota().users {
            0 => USERS_MAX,
            users => USERS_MAX.min(users as usize),
        }
    }

    /// Whether the token has room for these.
    ///
    /// # Errors
    /// CKR_DEVICE_MEMORY.
    pub(crate) fn has_room_for<'a>(
        &self,
        new: impl Iterator<Item = &'a ObjectMetadata>,
    ) -> Result<(), Refusal> {
        let full = |message: String| Err(Refusal::new(CKR_DEVICE_MEMORY, message));
        let new: Vec<u64> = new.map(|meta| meta.class).collect();
        if self.objects.len() + new.len() > OBJECTS_MAX {
            return full(
                "the cluster is at its limit of a million objects; destroy some first".to_owned(),
            );
        }
        let quota = self.quota();
        let over = |max: u32, counts: fn(u64) -> bool| {
            let more = new.iter().filter(|class| counts(**class)).count();
            max != 0 && more != 0 && self.objects.count(counts) + more > max as usize
        };
        let (max, name) = if over(quota.keys, is_key) {
            (quota.keys, "keys")
        } else if over(quota.asymmetric_keys, is_asymmetric) {
            (quota.asymmetric_keys, "asymmetric keys")
        } else {
            return Ok(());
        };
        full(format!(
            "the cluster is at its limit of {max} {name}; destroy some first, or change the HSM type"
        ))
    }
}

#[cfg(test)]
mod tests {
    use cryptoki_sys::CKR_FUNCTION_FAILED;

    use super::*;
    use crate::testing::{TestVault, aes, ckr, create_user, public_key};
    use crate::{Actor, AttributeFlags, Command, Handle, Personality, Role};

    #[test]
    fn a_quota_holds_for_what_is_new() {
        let mut vault = TestVault::cloudhsm();
        let (admin, alice) = (vault.admin(), vault.crypto_user("alice"));
        let key = |vault: &mut TestVault| vault.creation(alice, aes(Personality::CloudHsm));
        let public =
            |vault: &mut TestVault| vault.creation(alice, public_key(AttributeFlags::VERIFY));
        for _ in 0..3 {
            vault.object(alice, aes(Personality::CloudHsm));
        }
        let users = u32::try_from(vault.state.users().count()).unwrap();
        let set = |keys| Command::SetQuota { quota: Quota { keys, asymmetric_keys: 1, users } };
        assert!(vault.apply(admin, set(5)).is_err(), "the type is not the admins' to choose");
        vault.must(Actor::System, set(2));
        let (next, pair) = (key(&mut vault), public(&mut vault));
        assert_eq!(ckr(vault.apply(alice, next)), CKR_DEVICE_MEMORY);
        assert_eq!(ckr(vault.apply(alice, pair)), CKR_DEVICE_MEMORY);
        assert_eq!(vault.state.object_count(), 3, "what is there stays");
        vault.must(Actor::System, set(5));
        let (first, second) = (public(&mut vault), public(&mut vault));
        vault.must(alice, first);
        assert_eq!(ckr(vault.apply(alice, second)), CKR_DEVICE_MEMORY);
        let last = key(&mut vault);
        vault.must(alice, last);
        let over = key(&mut vault);
        assert_eq!(ckr(vault.apply(alice, over)), CKR_DEVICE_MEMORY);
        vault.must(alice, Command::DestroyObject { handle: Handle::FIRST });
        let again = key(&mut vault);
        vault.must(alice, again);
        let bob = create_user("bob", Role::CryptoUser);
        assert_eq!(ckr(vault.apply(admin, bob.clone())), CKR_FUNCTION_FAILED);
        vault.must(Actor::System, Command::SetQuota { quota: Quota::default() });
        vault.must(admin, bob);
        vault.check();
    }
}
