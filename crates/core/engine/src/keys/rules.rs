//! Key rules: the requests that set them, and their enforcement at each use.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use cryptoki_sys::{CKO_PRIVATE_KEY, CKO_SECRET_KEY};
use strongroom_vault::rules::{
    KeyPolicy, KeyUseRequest, KeyVersion, Network, RateLimit, Rules, RulesChange,
};
use strongroom_vault::{Action, AttributeFlags, Command, Handle, LogIndex, Object, State};
use strongroom_wire::message::{KeyRules, SetKeyRules, UseRate};

use crate::connection::{Channel, Connection};
use crate::engine::Engine;
use crate::error::Error;
use crate::keys::leases::UseLease;

/// The policies of a key and its ancestors, as they apply to one connection.
pub(crate) struct EffectivePolicy {
    /// Each with this HSM's block, if it limits uses.
    policies: Vec<(KeyPolicy, Option<Arc<UseLease>>)>,
    /// The client's address.
    client: Option<IpAddr>,
}

impl EffectivePolicy {
    /// Checks everything but the use count.
    pub(crate) fn check(
        &self,
        engine: &Engine,
        mechanism: u64,
        flag: AttributeFlags,
    ) -> Result<(), Error> {
        let request =
            KeyUseRequest { mechanism, flag, now_ms: (engine.clock)(), client: self.client };
        Ok(self.policies.iter().try_for_each(|(policy, _)| policy.check(&request))?)
    }

    /// Whether uses are limited, so that one may have to wait for a lease.
    pub(crate) fn is_limited(&self) -> bool {
        self.policies.iter().any(|(_, lease)| lease.is_some())
    }

    /// Counts one use against each limit.
    pub(crate) fn count(&self, engine: &Engine) -> Result<(), Error> {
        let mut limits =
            self.policies.iter().filter_map(|(policy, lease)| Some((policy, lease.as_ref()?)));
        limits.try_for_each(|(policy, lease)| lease.take(engine, policy))
    }
}

/// A key's policy, with the entry that set its limits.
pub(crate) struct StoredPolicy {
    key: Handle,
    policy: KeyPolicy,
    since: Option<LogIndex>,
}

/// The policies that bind a key. Most keys have none.
pub(crate) fn policies_of(state: &State, object: &Object) -> Vec<StoredPolicy> {
    let policies = object
        .governing_keys()
        .filter_map(|key| Some((key, state.rules(key)?)))
        .flat_map(|(key, rules)| {
            let since = state.ledger(key).map(|ledger| ledger.since);
            [(key, &rules.policy, since), (key, &rules.key_policy, None)]
        });
    let policies = policies.filter(|(_, policy, _)| **policy != KeyPolicy::default());
    policies
        .map(|(key, policy, since)| StoredPolicy { key, policy: policy.clone(), since })
        .collect()
}

/// A client's address. One on a UNIX socket is on this machine.
pub(crate) fn address_of(channel: &Channel) -> Option<IpAddr> {
    if channel.local {
        return Some(Ipv4Addr::LOCALHOST.into());
    }
    let with_port = channel.peer.parse().map(|address: SocketAddr| address.ip());
    with_port.or_else(|_| channel.peer.parse()).ok()
}

impl Connection {
    /// The terms of these policies for this connection; `None` without any.
    pub(crate) fn terms(&self, policies: Vec<StoredPolicy>) -> Option<Arc<EffectivePolicy>> {
        let with_lease = |StoredPolicy { key, policy, since }| {
            (policy, since.map(|since| self.engine.leases.of(key, since)))
        };
        let policies: Vec<_> = policies.into_iter().map(with_lease).collect();
        (!policies.is_empty())
            .then(|| Arc::new(EffectivePolicy { policies, client: address_of(&self.channel) }))
    }

    /// Changes a key's policy, tags and rotation.
    pub(crate) fn set_key_rules(&mut self, request: SetKeyRules) -> Result<(), Error> {
        let handle = self.token_key(request.handle)?;
        let change = Box::new(change_of(request)?);
        // Below level 3, `apply` does not check this.
        if change.uses_max.is_some() || change.rate.is_some() {
            self.read_state(|state| state.check_count_may_restart(handle))?;
        }
        if change.rotate_every_s.is_some_and(|every_s| every_s != 0) {
            let object = self.object(handle)?;
            self.may(&Action::Own(object.record()))?;
            if matches!(object.meta().class, CKO_SECRET_KEY | CKO_PRIVATE_KEY) {
                self.engine.wait(self.request.saw)?;
                self.engine.check_rotatable(object.record())?;
            }
        }
        self.change(Command::SetRules { handle, change })?;
        Ok(())
    }
}

fn change_of(request: SetKeyRules) -> Result<RulesChange, Error> {
    let networks = request.networks.map(|list| list.networks.iter().map(|n| network(n)).collect());
    Ok(RulesChange {
        mechanisms: request.mechanisms.map(|list| list.kinds.into_iter().collect()),
        not_before_ms: request.not_before_ms,
        not_after_ms: request.not_after_ms,
        expires_ms: request.expires_ms,
        networks: networks.transpose()?,
        uses_max: request.uses_max,
        rate: request.rate.map(|UseRate { uses, seconds }| RateLimit { uses, seconds }),
        rotate_every_s: request.rotate_every_s,
        tags: request.tags,
        untag: request.untag.into_iter().collect(),
    })
}

/// `10.0.0.0/8`, or an address alone.
pub(crate) fn network(text: &str) -> Result<Network, Error> {
    let unclear = || {
        Error::arguments(format!(
            "invalid network {text:.64}: expected CIDR notation, such as 10.0.0.0/8"
        ))
    };
    let (address, prefix) = match text.split_once('/') {
        Some((address, prefix)) => (address, Some(prefix)),
        None => (text, None),
    };
    let address: IpAddr = address.parse().map_err(|_| unclear())?;
    let prefix = match prefix {
        Some(prefix) => prefix.parse().map_err(|_| unclear())?,
        None if address.is_ipv4() => 32,
        None => 128,
    };
    Ok(Network::new(address, prefix)?)
}

/// As [`network`] takes it.
pub(crate) fn shown_network(network: &Network) -> String {
    let (address, prefix) = network.parts();
    format!("{address}/{prefix}")
}

/// A key's rules, for users who may see the key.
pub(crate) fn shown(state: &State, handle: Handle) -> Option<KeyRules> {
    let rules @ Rules { tags, version, rotate_every_s, rotate_at_ms, .. } = state.rules(handle)?;
    let policy = rules.effective_policy();
    let RateLimit { uses, seconds } = policy.rate;
    let version = version.as_ref();
    Some(KeyRules {
        mechanisms: policy.mechanisms.iter().copied().collect(),
        not_before_ms: policy.not_before_ms,
        not_after_ms: policy.not_after_ms,
        expires_ms: policy.expires_ms,
        networks: policy.networks.iter().map(shown_network).collect(),
        uses_max: policy.uses_max,
        uses_taken: state.ledger(handle).map_or(0, |ledger| ledger.leased),
        rate: (uses != 0).then_some(UseRate { uses, seconds }),
        tags: tags.clone(),
        version: version.map_or(0, |version: &KeyVersion| version.number),
        replaced: version.is_some_and(|version| version.replaced),
        rotate_every_s: *rotate_every_s,
        rotate_at_ms: *rotate_at_ms,
        transferred_from: rules.transfer.as_ref().map(|it| it.from.clone()).unwrap_or_default(),
        transferred_ms: rules.transfer.as_ref().map_or(0, |it| it.time_ms),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_is_written_as_it_is_shown() {
        for (text, shown) in [
            ("10.1.2.3/8", "10.0.0.0/8"),
            ("192.0.2.7", "192.0.2.7/32"),
            ("2001:db8::1/32", "2001:db8::/32"),
            ("::1", "::1/128"),
        ] {
            let (address, prefix) = network(text).unwrap().parts();
            assert_eq!(format!("{address}/{prefix}"), shown);
        }
        for bad in ["", "10.0.0.0/33", "10.0.0/8", "10.0.0.0/", "10.0.0.0/8/8", "host"] {
            assert!(network(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_client_is_where_its_connection_comes_from() {
        let at = |peer: &str, local| {
            address_of(&Channel { binding: [0; 32], local, peer: peer.to_owned(), anchor: None })
        };
        assert_eq!(at("10.0.0.1:4711", false), "10.0.0.1".parse().ok());
        assert_eq!(at("[2001:db8::1]:4711", false), "2001:db8::1".parse().ok());
        assert_eq!(at("uid 0", true), "127.0.0.1".parse().ok());
        assert_eq!(at("somebody", false), None);
    }
}
