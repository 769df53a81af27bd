//! The clusters that one run of the program speaks to: the one that it began with, and others that a
//! command names. Each has its own login.

use serde_json::Value;

use crate::commands::{PasswordPrompt, Session, replicate};
use crate::error::{Result, bail, usage};
use crate::grammar::Command;

/// Connects to a cluster by its id.
type ClusterConnector = Box<dyn Fn(&str) -> Result<Session>>;

/// The sessions; there is always one.
pub(crate) struct ClusterSessions {
    first: Session,
    others: Vec<Session>,
    connect: ClusterConnector,
}

impl ClusterSessions {
    /// Starts with the default cluster.
    pub(crate) fn new(first: Session, connect: ClusterConnector) -> Self {
        Self { first, others: Vec::new(), connect }
    }

    /// The session with a cluster, connected if it is not yet; without an id, the first one's.
    pub(crate) fn session(&mut self, wanted: Option<&str>) -> Result<&mut Session> {
        let Some(id) = wanted.filter(|id| **id != self.first.cluster_id()) else {
            return Ok(&mut self.first);
        };
        let known = self.others.iter().position(|session| session.cluster_id() == id);
        let at = known.unwrap_or(self.others.len());
        if known.is_none() {
            self.others.push((self.connect)(id)?);
        }
        Ok(&mut self.others[at])
    }

    /// Runs one command.
    pub(crate) fn run(
        &mut self,
        command: &Command,
        cluster: Option<&str>,
        prompt: &mut dyn PasswordPrompt,
    ) -> Result<Value> {
        let Some(between) = command.between() else {
            return self.session(cluster)?.run(command, prompt);
        };
        let (from, to) = (&*between.source_cluster_id, &*between.destination_cluster_id);
        if from == to {
            bail!("Source and destination are the same cluster");
        }
        // Connect both before borrowing one.
        self.session(Some(from))?;
        self.session(Some(to))?;

        let (mut source, mut destination) = (None, None);
        for session in std::iter::once(&mut self.first).chain(&mut self.others) {
            match session.cluster_id() {
                id if id == from => source = Some(session),
                id if id == to => destination = Some(session),
                _ => {}
            }
        }
        match (source, destination) {
            (Some(source), Some(destination)) => replicate::run(command, source, destination),
            _ => Err(usage!(
                "Cannot find both {from} and {to}: check the cluster ids in the client configuration"
            )),
        }
    }

    /// The prompt. With several clusters it names the user and the cluster.
    pub(crate) fn prompt(&self) -> String {
        match self.first.user() {
            Some((name, _)) if !self.others.is_empty() => {
                format!("{name}@{} > ", self.first.cluster_id())
            }
            _ => "aws-cloudhsm > ".to_owned(),
        }
    }

    /// Ends all logins.
    pub(crate) fn close(&mut self) {
        self.first.close();
        self.others.iter_mut().for_each(Session::close);
    }
}
