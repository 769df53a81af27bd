//! Keys as the older tools show them: decimal handles, and owners by user number.

use cryptoki_sys::*;
use strongroom_client::Call as _;
use strongroom_wire::message::{KeyInfo, UserReply};

use super::constants::{self, AttributeConstant, CONSTANTS};
use crate::attributes::parse_number;
use crate::commands::Session;
use crate::error::{Result, bail, unless_deleted, usage};

/// A handle as it is typed: decimal, or hexadecimal with its prefix.
pub(crate) fn handle(text: &str) -> Result<u64> {
    parse_number(text).ok_or_else(|| usage!("{text} is not a key handle"))
}

/// Handles as a list.
pub(crate) fn join(handles: &[u64]) -> String {
    handles.iter().map(u64::to_string).collect::<Vec<_>>().join(", ")
}

/// Name and value of an attribute, or of all that the key has, one below the other.
pub(crate) fn dump(
    session: &mut Session,
    handle: u64,
    attribute: &str,
) -> Result<(String, usize, usize)> {
    let wanted: Vec<&AttributeConstant> = match attribute {
        all if all == constants::ALL.to_string() => CONSTANTS.iter().collect(),
        one => vec![AttributeConstant::find(one)?],
    };
    let key = session.read(handle, wanted.iter().map(|row| row.cka).collect())?;
    let mut text = String::new();
    let (mut size, mut count) = (0, 0);
    for row in &wanted {
        if let Some(value) = row.show(&key) {
            text += &format!("{}\n{value}\n", row.name);
            size += row.length(&key);
            count += 1;
        }
    }
    if count == 0 {
        bail!("Key {handle} has no attribute {attribute}");
    }
    Ok((text, size, count))
}

/// A key's owner and sharers, by user number.
pub(crate) struct KeyOwnership {
    pub(crate) owner: u32,
    /// Crypto users who may use it.
    pub(crate) shared: Vec<u32>,
    /// Whether it stays when its session ends.
    pub(crate) token: bool,
    /// How many users must approve its use, and its management.
    pub(crate) quorum: (u32, u32),
}

impl KeyOwnership {
    /// Its text in both tools.
    pub(crate) fn text(&self) -> String {
        let mut text = match self.token {
            true => "\tToken/Flash Key,\n\n".to_owned(),
            false => "\tSession Key,\n\n".to_owned(),
        };
        text += &format!("\tOwned by user {}\n", self.owner);
        if !self.shared.is_empty() {
            let shared: Vec<String> = self.shared.iter().map(u32::to_string).collect();
            text += &format!("\n\talso, shared to following {} user(s):\n\n", shared.len());
            text += &format!("\t\t{}\n", shared.join(", "));
        }
        for (number, what) in [(self.quorum.0, "use"), (self.quorum.1, "manage")] {
            text += &format!("\t {} Users need to approve to {what} this key\n", number);
        }
        text
    }
}

impl Session {
    /// The given keys that are shared with all of these users.
    pub(crate) fn shared_with(&mut self, handles: Vec<u64>, names: &[String]) -> Result<Vec<u64>> {
        if names.is_empty() {
            return Ok(handles);
        }
        let mut shared = Vec::new();
        for handle in handles {
            let Some(info) = unless_deleted(self.key_info(KeyInfo { handle }))? else { continue };
            let sharers = info.access.unwrap_or_default().shared_users;
            if names.iter().all(|name| sharers.contains(name)) {
                shared.push(handle);
            }
        }
        Ok(shared)
    }

    /// A key's owner and sharers.
    pub(crate) fn ownership(&mut self, handle: u64) -> Result<KeyOwnership> {
        let users = self.users()?;
        self.ownership_among(handle, &users)
    }

    /// The same, if the users are known already.
    pub(crate) fn ownership_among(
        &mut self,
        handle: u64,
        users: &[UserReply],
    ) -> Result<KeyOwnership> {
        let key = self.read(handle, vec![CKA_TOKEN])?;
        let info = self.key_info(KeyInfo { handle })?;
        let access = info.access.unwrap_or_default();
        let id = |name: &String| users.iter().find(|user| user.user == *name).map(|user| user.id);
        Ok(KeyOwnership {
            owner: id(&info.owner).unwrap_or(0),
            shared: access.shared_users.iter().filter_map(id).collect(),
            token: key.value(CKA_TOKEN) != Some(&[0]),
            quorum: (access.use_quorum, access.manage_quorum),
        })
    }
}
