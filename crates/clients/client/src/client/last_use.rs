//! Asks all HSMs when keys were last used. Each knows its own uses before the cluster does.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_wire::message::{LastUseInfo, LastUses, LastUsesReply, UseGap};

use crate::{Call as _, Client, Error, UnexpectedReply};

/// The load balancer may move the thread just after it has chosen an HSM.
const ATTEMPTS_MAX: usize = 3;

/// What is known about the uses of one key.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KeyActivity {
    /// The last known use.
    pub last: LastUseInfo,
    /// All uses from this time on are known, in milliseconds since 1970. `None` if even the latest may not be.
    pub covered_since_ms: Option<u64>,
}

impl KeyActivity {
    /// The time since which a key of this age has certainly not been used.
    #[must_use]
    pub fn unused_since_ms(&self, created_ms: u64) -> Option<u64> {
        Some(self.covered_since_ms?.max(self.last.time_ms).max(created_ms))
    }

    /// Whether the key has had no use after the last known one.
    #[must_use]
    pub fn is_certain(&self, created_ms: u64) -> bool {
        self.covered_since_ms.is_some_and(|since| since <= self.last.time_ms.max(created_ms))
    }
}

/// Reads last uses, and collects the gaps in them.
pub struct LastUseReader<'a> {
    client: &'a Client,
    gaps: BTreeSet<UseGap>,
    /// These are not asked again.
    unanswered: BTreeSet<String>,
    now_ms: Option<u64>,
    /// A gap that ends after this time still lasts.
    latest_ms: u64,
    is_tracked: bool,
}

impl<'a> LastUseReader<'a> {
    /// Sends nothing.
    #[must_use]
    pub fn new(client: &'a Client) -> Self {
        Self {
            client,
            gaps: BTreeSet::new(),
            unanswered: BTreeSet::new(),
            now_ms: None,
            latest_ms: 0,
            is_tracked: false,
        }
    }

    /// One answer for each handle. An HSM that does not answer becomes a gap.
    ///
    /// # Errors
    /// If no HSM answers, or it is older than version 0.5.0.
    pub fn read(&mut self, handles: &[u64]) -> Result<Vec<KeyActivity>, Error> {
        self.read_all(handles, false)
    }

    /// The same, but a use of any part of a handle's key counts.
    ///
    /// # Errors
    /// As [`LastUseReader::read`].
    pub fn read_whole_keys(&mut self, handles: &[u64]) -> Result<Vec<KeyActivity>, Error> {
        self.read_all(handles, true)
    }

    fn read_all(&mut self, handles: &[u64], whole_keys: bool) -> Result<Vec<KeyActivity>, Error> {
        let mut uses = Vec::with_capacity(handles.len());
        loop {
            uses.extend(self.read_first(&handles[uses.len()..], whole_keys)?);
            if uses.len() == handles.len() {
                break;
            }
        }
        let since_ms = self.gaps.last().map_or(0, |gap| gap.to_ms);
        let activity = |last: LastUseInfo| {
            let since_ms =
                Some(since_ms.max(last.tracked_since_ms)).filter(|it| *it <= self.latest_ms);
            KeyActivity { last, covered_since_ms: since_ms }
        };
        Ok(uses.into_iter().map(activity).collect())
    }

    /// The gaps in the answers so far, by rising end.
    pub fn gaps(&self) -> impl DoubleEndedIterator<Item = &UseGap> {
        self.gaps.iter()
    }

    /// The earliest time in any answer, so that one fast clock makes no key look unused; 0 before the first.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.now_ms.unwrap_or_default()
    }

    /// Whether the last answer came from an HSM that tracks uses.
    #[must_use]
    pub fn is_tracked(&self) -> bool {
        self.is_tracked
    }

    /// The uses of as many of the first handles as all HSMs fit into one reply.
    fn read_first(&mut self, handles: &[u64], whole_keys: bool) -> Result<Vec<LastUseInfo>, Error> {
        let request = LastUses { handles: handles.to_vec(), whole_keys };
        let first = self.client.session(0).last_uses(request.clone())?;
        self.is_tracked = first.is_tracked;
        let mut uses = vec![LastUseInfo::default(); handles.len()];
        let (mut reply, mut asked, mut members) =
            (Some(first), self.unanswered.clone(), BTreeMap::new());
        loop {
            if let Some(reply) = reply {
                if reply.is_tracked {
                    merge(&mut uses, reply.uses);
                }
                self.now_ms =
                    Some(self.now_ms.map_or(reply.now_ms, |known| known.min(reply.now_ms)));
                self.latest_ms = self.latest_ms.max(reply.now_ms);
                self.gaps.extend(reply.gaps);
                members.extend(reply.members);
                asked.insert(reply.hsm_id);
            }
            let Some((hsm_id, &from_ms)) = members.iter().find(|(id, _)| !asked.contains(*id))
            else {
                break;
            };
            asked.insert(hsm_id.clone());
            reply = self.ask(hsm_id, &request);
            if reply.is_none() {
                let cause = format!("{hsm_id} does not answer");
                self.gaps.insert(UseGap { from_ms, to_ms: UseGap::OPEN, cause });
                self.unanswered.insert(hsm_id.clone());
            }
        }
        if uses.is_empty() && !handles.is_empty() {
            return Err(UnexpectedReply("LastUses").into());
        }
        Ok(uses)
    }

    /// An HSM that is cut off or stopping sends the request to another, whose answer does not count.
    fn ask(&self, hsm_id: &str, request: &LastUses) -> Option<LastUsesReply> {
        for _ in 0..ATTEMPTS_MAX {
            self.client.switch_to(hsm_id).ok().filter(|is_connected| *is_connected)?;
            let reply = self.client.session(0).last_uses(request.clone()).ok()?;
            if reply.hsm_id == hsm_id {
                return Some(reply);
            }
        }
        None
    }
}

/// Keeps the later use of each key that both have.
fn merge(known: &mut Vec<LastUseInfo>, others: Vec<LastUseInfo>) {
    known.truncate(others.len());
    known.iter_mut().zip(others).for_each(|(known, other)| known.merge(other));
}
