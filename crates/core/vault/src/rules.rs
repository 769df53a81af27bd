//! A key's rules beyond its attributes: its policy, tags and version.
//!
//! The HSM enforces every limit; none depends on a client. How often a limited key was used is counted in blocks: an
//! HSM takes a block of uses at a time (`Command::LeaseUses`), so that a use needs no agreement, and a block that is
//! lost with an HSM counts as used.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use cryptoki_sys::{
    CKA_CHECK_VALUE, CKA_EC_POINT, CKA_MODULUS, CKA_PUBLIC_KEY_INFO, CKA_UNIQUE_ID, CKA_VALUE,
    CKA_VENDOR_DEFINED, CKO_PRIVATE_KEY, CKO_PUBLIC_KEY, CKO_SECRET_KEY, CKR_KEY_EXHAUSTED,
    CKR_KEY_FUNCTION_NOT_PERMITTED, CKR_MECHANISM_INVALID,
};

use crate::attributes::Attribute;
use crate::limits::{
    PERIOD_SECONDS_MAX, POLICY_MECHANISMS_MAX, POLICY_NETWORKS_MAX, ROTATION_SECONDS_MAX,
    ROTATION_SECONDS_MIN, TAG_KEY_BYTES_MAX, TAG_VALUE_BYTES_MAX, TAGS_MAX,
};
use crate::refusal::bad;
use crate::{AttributeFlags, Handle, LogIndex, ObjectMetadata, Refusal};

/// The version of a key, as an attribute (CK_ULONG; from 1). In a search: just this version, and with an
/// empty value all of them. The wire's `vendor` module has the same number.
pub const CKA_VERSION: u64 = CKA_VENDOR_DEFINED | 0x5352_0002;
/// In a search: keys that have a tag, `NAME=VALUE`, or `NAME` whatever its value. The wire's `vendor`
/// module has the same number.
pub const CKA_TAG: u64 = CKA_VENDOR_DEFINED | 0x5352_0003;

/// The attributes that differ between versions. A search by one of them finds any version.
const MATERIAL: [u64; 6] =
    [CKA_UNIQUE_ID, CKA_VALUE, CKA_CHECK_VALUE, CKA_MODULUS, CKA_EC_POINT, CKA_PUBLIC_KEY_INFO];

/// Uses that protect something new. An expired key does none of them, and still opens existing data.
const PROTECTS: AttributeFlags = AttributeFlags(
    AttributeFlags::SIGN.0
        | AttributeFlags::SIGN_RECOVER.0
        | AttributeFlags::ENCRYPT.0
        | AttributeFlags::WRAP.0
        | AttributeFlags::DERIVE.0
        | AttributeFlags::ENCAPSULATE.0,
);

/// A key's policy, tags and version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// How it may be used.
    pub policy: KeyPolicy,
    /// For a version that was replaced: its key's policy, which binds it beside its own. The newest version has that in `policy`.
    pub key_policy: KeyPolicy,
    /// When the first version was made; `None` until a rotation from level 5 on.
    pub key_created_ms: Option<u64>,
    /// Its last transfer from level 5 on. A new version has none, since no former owner can know its value.
    pub transfer: Option<Box<KeyTransfer>>,
    /// By name.
    pub tags: BTreeMap<String, String>,
    /// `None` for a key that has only ever had one version.
    pub version: Option<KeyVersion>,
    /// A new version is made after this many seconds; 0: never by itself.
    pub rotate_every_s: u64,
    /// When the next version is due, in applied time; 0 if none is.
    pub rotate_at_ms: u64,
}

/// A key's version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyVersion {
    /// The handle that the first version has, or had.
    pub first: Handle,
    /// Counted from 1.
    pub number: u32,
    /// There is, or was, a newer one: a search by name does not find this one any more.
    pub replaced: bool,
}

/// How a key may be used. Empty and 0 mean no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyPolicy {
    /// CKM_ numbers.
    pub mechanisms: BTreeSet<u64>,
    /// No use before this time, in milliseconds since 1970.
    pub not_before_ms: u64,
    /// No use from this time on.
    pub not_after_ms: u64,
    /// From this time on it protects nothing new: it decrypts, verifies and unwraps, and does nothing else.
    pub expires_ms: u64,
    /// The networks that clients may be in.
    pub networks: BTreeSet<Network>,
    /// Uses altogether, from when this was set.
    pub uses_max: u64,
    /// Uses in each period.
    pub rate: RateLimit,
}

/// A limit on uses per period. Each period begins with its first use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RateLimit {
    /// Uses; 0 for no limit.
    pub uses: u64,
    /// The period.
    pub seconds: u64,
}

/// Who gave a key to its owner, and when.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyTransfer {
    /// The former owner's name at that time.
    pub from: String,
    /// The wall time.
    pub time_ms: u64,
}

/// A network: an address, and how many of its leading bits count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Network {
    address: IpAddr,
    prefix: u8,
}

/// A key use, as a policy sees it.
#[derive(Clone, Copy, Debug)]
pub struct KeyUseRequest {
    /// CKM_…
    pub mechanism: u64,
    /// The kind of use.
    pub flag: AttributeFlags,
    /// Now, in milliseconds since 1970.
    pub now_ms: u64,
    /// The client's address, if known.
    pub client: Option<IpAddr>,
}

/// A change to a key's rules. `None` keeps a value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RulesChange {
    /// As [`KeyPolicy::mechanisms`].
    pub mechanisms: Option<BTreeSet<u64>>,
    /// As [`KeyPolicy::not_before_ms`].
    pub not_before_ms: Option<u64>,
    /// As [`KeyPolicy::not_after_ms`].
    pub not_after_ms: Option<u64>,
    /// As [`KeyPolicy::expires_ms`].
    pub expires_ms: Option<u64>,
    /// As [`KeyPolicy::networks`].
    pub networks: Option<BTreeSet<Network>>,
    /// As [`KeyPolicy::uses_max`]; the count restarts.
    pub uses_max: Option<u64>,
    /// As [`KeyPolicy::rate`]; the count restarts.
    pub rate: Option<RateLimit>,
    /// As [`Rules::rotate_every_s`].
    pub rotate_every_s: Option<u64>,
    /// Tags to set.
    pub tags: BTreeMap<String, String>,
    /// Names of tags to take away.
    pub untag: BTreeSet<String>,
}

/// The uses of a limited key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UseLedger {
    /// The entry that set the limits. Earlier leases are void.
    pub since: LogIndex,
    /// Uses that HSMs have taken and not given back.
    pub leased: u64,
    /// When the present period began.
    pub period_ms: u64,
    /// Uses taken in it.
    pub period_leased: u64,
    /// Blocks that may still be given back, by the entry that leased it.
    pub leases: BTreeMap<LogIndex, UseLease>,
}

/// A block of uses that one HSM has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UseLease {
    /// The number of uses.
    pub uses: u64,
    /// Their period.
    pub period_ms: u64,
}

impl Network {
    /// The network that an address is in. Other bits than the leading ones don't count.
    ///
    /// # Errors
    /// CKR_ARGUMENTS_BAD if the prefix is longer than the address.
    pub fn new(address: IpAddr, prefix: u8) -> Result<Self, Refusal> {
        let bits = if address.is_ipv4() { 32 } else { 128 };
        if prefix > bits {
            return Err(bad(format!("invalid prefix length /{prefix}: the maximum is {bits}")));
        }
        let address = match address {
            IpAddr::V4(v4) => {
                let mask = u32::MAX.checked_shl(32 - u32::from(prefix)).unwrap_or(0);
                IpAddr::V4((v4.to_bits() & mask).into())
            }
            IpAddr::V6(v6) => {
                let mask = u128::MAX.checked_shl(128 - u32::from(prefix)).unwrap_or(0);
                IpAddr::V6((v6.to_bits() & mask).into())
            }
        };
        Ok(Self { address, prefix })
    }

    /// Its lowest address, and how many bits count.
    #[must_use]
    pub fn parts(&self) -> (IpAddr, u8) {
        (self.address, self.prefix)
    }

    /// Whether an address is in it. An IPv4 address mapped into IPv6 counts as IPv4.
    #[must_use]
    pub fn contains(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        address.is_ipv4() == self.address.is_ipv4()
            && Self::new(address, self.prefix).as_ref() == Ok(self)
    }
}

impl std::fmt::Display for Network {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix)
    }
}

impl KeyPolicy {
    /// Whether uses are counted.
    #[must_use]
    pub fn is_limited(&self) -> bool {
        self.uses_max != 0 || self.rate.uses != 0
    }

    /// Checks everything but the use count.
    ///
    /// # Errors
    /// CKR_MECHANISM_INVALID, CKR_KEY_FUNCTION_NOT_PERMITTED.
    pub fn check(&self, request: &KeyUseRequest) -> Result<(), Refusal> {
        if !self.mechanisms.is_empty() && !self.mechanisms.contains(&request.mechanism) {
            return Err(Refusal::new(
                CKR_MECHANISM_INVALID,
                "the key's policy does not name this mechanism",
            ));
        }
        let refused = |why| Err(Refusal::new(CKR_KEY_FUNCTION_NOT_PERMITTED, why));
        let since = |time_ms: u64| time_ms != 0 && request.now_ms >= time_ms;
        if request.now_ms < self.not_before_ms {
            return refused("the key's policy does not allow its use yet: see not-before");
        }
        if since(self.not_after_ms) {
            return refused("the key's policy no longer allows its use: see not-after");
        }
        if since(self.expires_ms) && PROTECTS.contains(request.flag) {
            return refused("the key has expired: it can only decrypt, verify and unwrap");
        }
        let near = |client| self.networks.iter().any(|network| network.contains(client));
        if !self.networks.is_empty() && !request.client.is_some_and(near) {
            return refused("the key's policy does not allow its use from this network");
        }
        Ok(())
    }

    /// The limits that bind all versions of a key. Use counts and the expiry stay with one version.
    pub(crate) fn key_wide(&self) -> Self {
        Self::default().with_key_wide(self.clone())
    }

    /// The same policy with the [key-wide](Self::key_wide) limits of another.
    pub(crate) fn with_key_wide(&self, other: Self) -> Self {
        Self { expires_ms: self.expires_ms, uses_max: self.uses_max, rate: self.rate, ..other }
    }

    /// The policy that allows only what this one and the key-wide limits of `other` both allow.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let mechanisms = common(&self.mechanisms, &other.mechanisms, |one, all| all.contains(one));
        let networks = common(&self.networks, &other.networks, |one, all| {
            all.iter().any(|it| it == one || (it.prefix <= one.prefix && it.contains(one.address)))
        });
        let ends = [self.not_after_ms, other.not_after_ms].into_iter().filter(|it| *it != 0);
        // An empty list would allow everything, so the policy ends at once instead.
        let allows_nothing = mechanisms.is_none() || networks.is_none();
        self.with_key_wide(Self {
            not_before_ms: self.not_before_ms.max(other.not_before_ms),
            not_after_ms: ends.chain(allows_nothing.then_some(1)).min().unwrap_or(0),
            mechanisms: mechanisms.unwrap_or_else(|| self.mechanisms.clone()),
            // Two full lists can have more in common than a policy holds. Fewer networks allow less, never more.
            networks: networks.map_or_else(
                || self.networks.clone(),
                |it| it.into_iter().take(POLICY_NETWORKS_MAX).collect(),
            ),
            ..Self::default()
        })
    }

    /// The refusal when all uses are spent.
    #[must_use]
    pub fn exhausted(&self) -> Refusal {
        let why = if self.rate.uses == 0 {
            "the key has been used as often as its policy allows"
        } else {
            "the key has been used as often as its policy allows, in total or in this period"
        };
        Refusal::new(CKR_KEY_EXHAUSTED, why)
    }

    fn over_limit(&self) -> Option<&'static str> {
        if self.mechanisms.len() > POLICY_MECHANISMS_MAX {
            Some("a key policy may list at most 64 mechanisms")
        } else if self.networks.len() > POLICY_NETWORKS_MAX {
            Some("a key policy may list at most 64 networks")
        } else if (self.rate.uses == 0) != (self.rate.seconds == 0)
            || self.rate.seconds > PERIOD_SECONDS_MAX
        {
            Some("a rate limit needs a number of uses and a period of 1 second to 366 days")
        } else {
            None
        }
    }
}

/// What two lists both allow, where an empty one allows everything. `None` if that is nothing.
fn common<T: Clone + Ord>(
    one: &BTreeSet<T>,
    other: &BTreeSet<T>,
    is_within: impl Fn(&T, &BTreeSet<T>) -> bool,
) -> Option<BTreeSet<T>> {
    let allows = |list: &BTreeSet<T>, it: &T| list.is_empty() || is_within(it, list);
    let both = one.union(other).filter(|it| allows(one, it) && allows(other, it));
    Some(BTreeSet::from_iter(both.cloned())).filter(|it| !it.is_empty() || one.is_empty())
}

impl RulesChange {
    /// Whether it sets a limit that binds all versions of a key.
    #[must_use]
    pub fn is_key_wide(&self) -> bool {
        self.mechanisms.is_some()
            || self.networks.is_some()
            || self.not_before_ms.or(self.not_after_ms).is_some()
    }
}

impl Rules {
    /// All limits that bind this version, as one policy.
    #[must_use]
    pub fn effective_policy(&self) -> KeyPolicy {
        self.policy.intersection(&self.key_policy)
    }

    /// The policy of this version's key.
    pub(crate) fn key_wide_policy(&self) -> KeyPolicy {
        match self.version {
            Some(KeyVersion { replaced: true, .. }) => self.key_policy.clone(),
            _ => self.policy.key_wide(),
        }
    }

    /// Whether they equal the default.
    pub(crate) fn is_plain(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn has_policy(&self) -> bool {
        self.policy != KeyPolicy::default() || self.key_policy != KeyPolicy::default()
    }

    /// The first thing that is outside its limit, in words.
    pub(crate) fn over_limit(&self) -> Option<&'static str> {
        let wrong_tag = |(name, value): (&String, &String)| {
            name.is_empty()
                || name.len() > TAG_KEY_BYTES_MAX
                || name.contains('=')
                || value.len() > TAG_VALUE_BYTES_MAX
        };
        if self.tags.len() > TAGS_MAX || self.tags.iter().any(wrong_tag) {
            return Some(
                "invalid tags: use at most 50, with names of 1 to 128 bytes without '=' and values of up to 256 \
                 bytes",
            );
        }
        let every = self.rotate_every_s;
        if every != 0 && !(ROTATION_SECONDS_MIN..=ROTATION_SECONDS_MAX).contains(&every) {
            return Some("the rotation period must be 1 second to 100 years");
        }
        self.policy.over_limit().or_else(|| self.key_policy.over_limit())
    }

    /// Whether a tag of a search is one of these.
    #[must_use]
    pub fn has_tag(&self, wanted: &[u8]) -> bool {
        let Ok(wanted) = std::str::from_utf8(wanted) else { return false };
        match wanted.split_once('=') {
            Some((name, value)) => self.tags.get(name).is_some_and(|tag| tag == value),
            None => self.tags.contains_key(wanted),
        }
    }

    /// The same after a change that was made at a time.
    pub(crate) fn changed(&self, change: RulesChange, now_ms: u64) -> Self {
        let RulesChange {
            mechanisms,
            not_before_ms,
            not_after_ms,
            expires_ms,
            networks,
            uses_max,
            rate,
            rotate_every_s,
            tags,
            untag,
        } = change;
        let mut new = self.clone();
        let policy = &mut new.policy;
        policy.mechanisms = mechanisms.unwrap_or_else(|| std::mem::take(&mut policy.mechanisms));
        policy.networks = networks.unwrap_or_else(|| std::mem::take(&mut policy.networks));
        policy.not_before_ms = not_before_ms.unwrap_or(policy.not_before_ms);
        policy.not_after_ms = not_after_ms.unwrap_or(policy.not_after_ms);
        policy.expires_ms = expires_ms.unwrap_or(policy.expires_ms);
        policy.uses_max = uses_max.unwrap_or(policy.uses_max);
        policy.rate = rate.unwrap_or(policy.rate);
        if let Some(every) = rotate_every_s {
            new.schedule(every, now_ms);
        }
        new.tags.retain(|name, _| !untag.contains(name));
        new.tags.extend(tags);
        new
    }

    /// Says when the next version is due.
    pub(crate) fn schedule(&mut self, every_s: u64, now_ms: u64) {
        self.rotate_every_s = every_s;
        self.rotate_at_ms = match every_s {
            0 => 0,
            every => now_ms.saturating_add(every.saturating_mul(1000)),
        };
    }
}

impl UseLedger {
    /// How many uses are left to lease at a time.
    #[must_use]
    pub fn left(&self, policy: &KeyPolicy, now_ms: u64) -> u64 {
        let altogether = match policy.uses_max {
            0 => u64::MAX,
            max => max.saturating_sub(self.leased),
        };
        let in_period = match policy.rate {
            RateLimit { uses: 0, .. } => u64::MAX,
            rate if self.is_over(rate, now_ms) => rate.uses,
            rate => rate.uses.saturating_sub(self.period_leased),
        };
        altogether.min(in_period)
    }

    /// Takes back the unused rest of a block, once.
    pub(crate) fn take_back(&mut self, lease: LogIndex, unused: u64) {
        if let Some(UseLease { uses, period_ms }) = self.leases.remove(&lease) {
            let unused = unused.min(uses);
            self.leased = self.leased.saturating_sub(unused);
            if period_ms == self.period_ms {
                self.period_leased = self.period_leased.saturating_sub(unused);
            }
        }
    }

    /// Whether the present period has ended.
    pub(crate) fn is_over(&self, rate: RateLimit, now_ms: u64) -> bool {
        now_ms >= self.period_end_ms(rate)
    }

    pub(crate) fn period_end_ms(&self, rate: RateLimit) -> u64 {
        self.period_ms.saturating_add(rate.seconds.saturating_mul(1000))
    }
}

/// Whether an object is a key, and so can have rules.
#[must_use]
pub fn is_key(meta: &ObjectMetadata) -> bool {
    matches!(meta.class, CKO_SECRET_KEY | CKO_PUBLIC_KEY | CKO_PRIVATE_KEY)
}

/// Whether a search tells versions apart: only then does it find those that were replaced.
pub(crate) fn selects_version(template: &[Attribute]) -> bool {
    template.iter().any(|wanted| wanted.kind == CKA_VERSION || MATERIAL.contains(&wanted.kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network(text: &str, prefix: u8) -> Network {
        Network::new(text.parse().expect("an address"), prefix).expect("a prefix")
    }

    fn request(flag: AttributeFlags, now_ms: u64, client: &str) -> KeyUseRequest {
        KeyUseRequest { mechanism: 1, flag, now_ms, client: client.parse().ok() }
    }

    #[test]
    fn intersection_of_full_network_lists_fits_a_policy() {
        let policy = |wide: u8, narrow: u8| {
            let hosts =
                (1..POLICY_NETWORKS_MAX).map(|host| network(&format!("{narrow}.0.0.{host}"), 32));
            KeyPolicy {
                networks: hosts.chain([network(&format!("{wide}.0.0.0"), 8)]).collect(),
                ..KeyPolicy::default()
            }
        };
        let both = policy(10, 11).intersection(&policy(11, 10));
        assert_eq!((both.over_limit(), both.networks.len()), (None, POLICY_NETWORKS_MAX));
    }

    #[test]
    fn a_network_holds_its_addresses_in_either_form() {
        let ten = network("10.1.2.3", 8);
        assert_eq!(ten.parts(), ("10.0.0.0".parse().expect("an address"), 8));
        for (address, inside) in
            [("10.9.9.9", true), ("::ffff:10.0.0.1", true), ("11.0.0.1", false), ("::1", false)]
        {
            assert_eq!(ten.contains(address.parse().expect("an address")), inside, "{address}");
        }
        assert!(network("0.0.0.0", 0).contains("203.0.113.9".parse().expect("an address")));
        assert!(network("::", 0).contains("2001:db8::1".parse().expect("an address")));
        assert!(network("10.0.0.1", 32).contains("10.0.0.1".parse().expect("an address")));
        assert!(Network::new("10.0.0.1".parse().expect("an address"), 33).is_err());
    }

    #[test]
    fn an_expired_key_opens_what_there_is_and_protects_nothing_new() {
        let policy = KeyPolicy { expires_ms: 100, ..KeyPolicy::default() };
        for flag in [
            AttributeFlags::DECRYPT,
            AttributeFlags::VERIFY,
            AttributeFlags::UNWRAP,
            AttributeFlags::DECAPSULATE,
        ] {
            assert!(policy.check(&request(flag, 100, "")).is_ok());
        }
        for flag in [
            AttributeFlags::SIGN,
            AttributeFlags::ENCRYPT,
            AttributeFlags::WRAP,
            AttributeFlags::DERIVE,
            AttributeFlags::ENCAPSULATE,
        ] {
            assert!(policy.check(&request(flag, 99, "")).is_ok());
            let refused = policy.check(&request(flag, 100, "")).expect_err("expired");
            assert_eq!(refused.ckr, CKR_KEY_FUNCTION_NOT_PERMITTED);
        }
    }

    #[test]
    fn a_policy_says_when_where_and_by_which_mechanism() {
        let policy = KeyPolicy {
            mechanisms: [1, 2].into(),
            not_before_ms: 10,
            not_after_ms: 20,
            networks: [network("10.0.0.0", 8)].into(),
            ..KeyPolicy::default()
        };
        let good = request(AttributeFlags::DECRYPT, 10, "10.0.0.1");
        assert!(policy.check(&good).is_ok());
        assert!(policy.check(&KeyUseRequest { now_ms: 9, ..good }).is_err());
        assert!(policy.check(&KeyUseRequest { now_ms: 20, ..good }).is_err());
        assert!(policy.check(&KeyUseRequest { client: None, ..good }).is_err());
        assert!(policy.check(&request(AttributeFlags::DECRYPT, 10, "192.0.2.1")).is_err());
        let other = policy.check(&KeyUseRequest { mechanism: 3, ..good }).expect_err("not named");
        assert_eq!(other.ckr, CKR_MECHANISM_INVALID);
    }

    #[test]
    fn what_is_left_is_the_lesser_of_both_limits() {
        let rate = RateLimit { uses: 5, seconds: 1 };
        let policy = KeyPolicy { uses_max: 8, rate, ..KeyPolicy::default() };
        let ledger =
            UseLedger { leased: 5, period_leased: 4, period_ms: 1000, ..UseLedger::default() };
        assert_eq!(ledger.left(&policy, 1999), 1);
        assert_eq!(ledger.left(&policy, 2000), 3);
        assert_eq!(UseLedger::default().left(&KeyPolicy::default(), 0), u64::MAX);
    }
}
