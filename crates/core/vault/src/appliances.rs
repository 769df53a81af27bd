//! The rules of a cluster on appliances: nobody but the kit's holders gets a non-extractable key's value.
//!
//! Nobody can read an appliance's memory or disk. These other ways to the keys are left, and are closed as follows:
//!
//! | way | while appliances are required |
//! |---|---|
//! | a new member or witness | needs the owner's record, an approved image and the kit's endorsement, under any join policy |
//! | a security domain, or a region's backup key | can't exist |
//! | the masking key, which clones and former members have | opens no replicated key, rescued key or new backup |
//! | the cluster's key, which former members and key holders have | was replaced when the last of them went, and again when the owner required appliances |
//! | a restore | voids all records; the cluster neither grows nor makes a backup until the owner decides |
//!
//! A recovery only removes members, and the kit has signed the key that backups are sealed to. So recovery keys and the
//! destination of backups need no rule.

#[cfg(test)]
mod tests;

use prost::Message as _;
use strongroom_wire::appliance::{ApplianceRules, ApplianceStanding, SECURITY_DOMAIN_OBSTACLE};
use strongroom_wire::ownership::Ownership;

use crate::level::HAS_APPLIANCE_RULES;
use crate::refusal::{bad, prohibited};
use crate::{Endorsement, Member, Phase, Refusal, State};

/// An image's id and a machine's hash are SHA-256 in hexadecimal.
const HASH_CHARS: usize = 64;

impl State {
    /// The owner's rules about appliances; `None` if the cluster has never had one.
    #[must_use]
    pub fn appliance_rules(&self) -> Option<ApplianceRules> {
        self.appliance_rules_in(self.ownership())
    }

    /// The rules in encoded settings of the owner, as far as the cluster's level has them.
    #[must_use]
    pub fn appliance_rules_in(&self, ownership: &[u8]) -> Option<ApplianceRules> {
        Ownership::decode(ownership)
            .ok()?
            .appliances
            .filter(|_| self.level() >= HAS_APPLIANCE_RULES)
    }

    /// The rules, applied to the present members.
    #[must_use]
    pub fn appliance_standing(&self) -> Option<ApplianceStanding> {
        Some(self.standing_under(&self.appliance_rules()?))
    }

    /// Whether the owner has closed all ways to the keys that need no kit.
    #[must_use]
    pub fn requires_appliances(&self) -> bool {
        self.appliance_rules().is_some_and(|rules| rules.is_required)
    }

    /// What keeps the owner from requiring appliances with these rules, each with its cure.
    #[must_use]
    pub fn appliance_obstacles(&self, rules: &ApplianceRules) -> Vec<String> {
        let ordinary = self.standing_under(rules).ordinary.into_iter();
        let mut found: Vec<_> = ordinary
            .map(|id| format!("{id} is not a verified appliance: replace it with one"))
            .collect();
        if self.security_domain().is_some() {
            found.push(SECURITY_DOMAIN_OBSTACLE.to_owned());
        }
        if self.rotation_due() {
            found.push("the cluster is still replacing its secrets: wait a moment".to_owned());
        } else if self.certified_generation() != self.generation() {
            found.push("the cluster's new key is not signed: run `strongroom renew`".to_owned());
        }
        found
    }

    /// Whether the next rotation must make a new cluster key even if the secrets have one for this generation: root on a
    /// former member may have put that there.
    #[must_use]
    pub fn distrusts_unsigned_key(&self) -> bool {
        self.rotation_due()
            && self.certified_generation() != self.generation()
            && self.appliance_standing().is_some_and(|it| it.ordinary.is_empty())
    }

    /// Whether the owner must not sign the newest cluster key in the secrets of this epoch: it is distrusted, or they are
    /// from before the rotation that replaced it.
    #[must_use]
    pub fn newest_key_may_be_planted(&self, secrets_epoch: u64) -> bool {
        self.distrusts_unsigned_key()
            || (secrets_epoch < self.secrets_epoch()
                && self.certified_generation() != self.generation()
                && self.appliance_rules().is_some())
    }

    /// Checks that keys and users may be replicated to or from a clone.
    ///
    /// # Errors
    /// CKR_ACTION_PROHIBITED.
    pub fn check_may_replicate(&self) -> Result<(), Refusal> {
        if !self.requires_appliances() {
            return Ok(());
        }
        Err(prohibited(
            "a cluster of appliances only does not replicate, because root on a clone could read or forge the keys: have \
             the kit's holder run `strongroom backup rescue` to bring in a backup's keys",
        ))
    }

    /// Whether keys of `backup` would falsify the claim that this cluster's keys were never on an ordinary server.
    #[must_use]
    pub fn is_history_changed_by(&self, backup: &Self) -> bool {
        self.appliance_rules().is_some_and(|rules| !rules.was_on_ordinary_server)
            && backup.appliance_standing().is_none_or(|it| it.was_on_ordinary_server)
    }

    /// Checks that the owner has decided about the first member of a restored cluster. Otherwise it could pass the keys
    /// on, to members or in a backup, as keys that were never on an ordinary server.
    ///
    /// # Errors
    /// CKR_ACTION_PROHIBITED.
    pub fn check_restore_is_settled(&self) -> Result<(), Refusal> {
        let Some(rules) = self.appliance_rules().filter(|it| it.is_required) else { return Ok(()) };
        match self.standing_under(&rules).ordinary.first() {
            None => Ok(()),
            Some(id) => Err(prohibited(format!(
                "the cluster was restored from appliances, and its owner has neither verified {id} nor accepted it as an \
                 ordinary server: finish `strongroom restore`"
            ))),
        }
    }

    /// Checks that the rules let an HSM in, if its other approvals are there.
    ///
    /// # Errors
    /// CKR_ACTION_PROHIBITED.
    pub fn check_is_admissible(&self, newcomer: &Member) -> Result<(), Refusal> {
        let Some(rules) = self.appliance_rules().filter(|it| it.is_required) else { return Ok(()) };
        self.check_restore_is_settled()?;
        let id = &newcomer.hsm_id;
        match rules.record(id) {
            Some(record) if rules.images.contains(&record.image) => Ok(()),
            Some(record) => Err(prohibited(format!(
                "cannot add {id}: the owner has not approved its image {}. Add it with --appliance IMAGE",
                record.image
            ))),
            None => Err(prohibited(format!(
                "cannot add {id}: the cluster takes appliances only, and the owner has not verified this one. Add an \
                 appliance with --appliance IMAGE --machine HASH"
            ))),
        }
    }

    /// A record names only an id, which any HSM can give itself. The owner's certificate binds it to a device key.
    pub(crate) fn check_has_kit_approval(&self, endorsement: &Endorsement) -> Result<(), Refusal> {
        if matches!(endorsement, Endorsement::Owner { .. }) || self.appliance_rules().is_none() {
            return Ok(());
        }
        Err(prohibited(
            "cannot add the HSM: a cluster with appliances needs the recovery kit for that, under any join policy. Run \
             `strongroom add`",
        ))
    }

    pub(crate) fn check_may_have_security_domain(&self) -> Result<(), Refusal> {
        if self.requires_appliances() {
            return Err(prohibited(
                "a cluster of appliances only has no security domain, because its key holders could read all keys in a \
                 backup: to share the power to restore, run `strongroom kit split`",
            ));
        }
        // Each deletion makes a new cluster key, and enough of them would push the certified one out of the secrets.
        if self.appliance_rules().is_some() && self.certified_generation() != self.generation() {
            return Err(prohibited(
                "cannot set a security domain while the cluster's new key is not signed: have the kit's holder run \
                 `strongroom renew`",
            ));
        }
        Ok(())
    }

    /// Whether the keys are on verified appliances alone once this HSM has left. Its receipt proves nothing then: its
    /// root may have copied the cluster's key.
    pub(crate) fn is_last_ordinary_hsm(&self, hsm: &Member) -> bool {
        self.appliance_rules().is_some_and(|rules| {
            let ordinary = self.members.hsms().filter(|it| rules.record(&it.hsm_id).is_none());
            ordinary.map(|it| it.node).eq([hsm.node])
        })
    }

    /// Checks the rules in the owner's new settings against the present ones.
    pub(crate) fn check_appliance_rules(&self, ownership: &[u8]) -> Result<(), Refusal> {
        let old = self.appliance_rules();
        let Some(new) = self.appliance_rules_in(ownership) else {
            return old.map_or(Ok(()), |_| {
                Err(prohibited(
                    "this change would drop the cluster's rules about appliances: use strongroom 0.5.0 or later",
                ))
            });
        };
        check_form(&new)?;
        let was_exposed = match &old {
            Some(old) => old.was_on_ordinary_server,
            None => self.phase() == Phase::Active,
        };
        if (was_exposed || !new.is_required) && !new.was_on_ordinary_server {
            return Err(prohibited(
                "the keys have been on an ordinary server, or may get there, and the rules about appliances must say so: \
                 only a new cluster begins without that",
            ));
        }
        let old = old.unwrap_or_default();
        let verified = self.standing_under(&old).verified;
        if let Some(lost) = verified.iter().find(|it| new.record(&it.hsm_id) != Some(*it)) {
            return Err(prohibited(format!(
                "cannot change the record of the appliance {} while it is a member: remove it first",
                lost.hsm_id
            )));
        }
        let obstacles = self.appliance_obstacles(&new);
        if new.is_required && !old.is_required && !obstacles.is_empty() {
            return Err(prohibited(format!("cannot require appliances: {}", obstacles.join("; "))));
        }
        Ok(())
    }

    /// The records were made for the members of the backup.
    pub(crate) fn void_appliance_records(&mut self) {
        self.replace_appliance_rules(|rules| Some(ApplianceRules { members: Vec::new(), ..rules }));
    }

    /// Call it right after [`State::restore_to`] in a region. No owner's command can change the rules there, so they
    /// would keep out every new HSM for good.
    pub fn drop_appliance_rules(&mut self) {
        self.replace_appliance_rules(|_| None);
    }

    fn replace_appliance_rules(&mut self, change: fn(ApplianceRules) -> Option<ApplianceRules>) {
        let Ok(mut ownership) = Ownership::decode(self.ownership()) else { return };
        if let (Some(rules), Some(topology)) = (ownership.appliances.take(), &mut self.topology) {
            ownership.appliances = change(rules);
            topology.ownership = ownership.encode_to_vec();
        }
    }

    /// The owner's settings of a copy. Its keys have the original's history, and it keeps nothing else.
    pub(crate) fn ownership_of_copy(&self) -> Vec<u8> {
        let appliances = self.appliance_rules();
        // Version 0 means that there are no settings.
        let version = appliances.is_some().into();
        Ownership { version, appliances, ..Ownership::default() }.encode_to_vec()
    }

    fn standing_under(&self, rules: &ApplianceRules) -> ApplianceStanding {
        rules.standing(self.members().map(|member| member.hsm_id.as_str()))
    }
}

fn check_form(rules: &ApplianceRules) -> Result<(), Refusal> {
    let is_hash = |text: &String| {
        text.len() == HASH_CHARS && text.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
    };
    let of_members = rules.members.iter().flat_map(|it| [&it.image, &it.machine]);
    if !rules.images.iter().chain(of_members).all(is_hash) {
        return Err(bad(
            "an image's id and a machine's hash must be 64 lower-case hexadecimal digits",
        ));
    }
    if rules.members.iter().any(|it| rules.record(&it.hsm_id) != Some(it)) {
        return Err(bad("the rules about appliances have two different records of one HSM"));
    }
    Ok(())
}
