//! Follows a cluster from key to key: the owner signs each with a higher sequence, and the client never goes back.
//!
//! The highest sequence is saved for later processes as an empty file, `CLUSTER_ID.SEQUENCE`, in a directory of the
//! CA's. So there is no content to damage, and processes that race can't lower it. A client that is bound to a lineage
//! uses `CLUSTER_ID-LINEAGE.SEQUENCE`, so no other lineage's sequence shuts it out.
//!
//! It must never fail a connection because of these files, and never open one after the process has changed its user
//! or root folder.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Mutex,
};

use strongroom_files::hex;
use strongroom_pki::Certificate;

use crate::{
    config::{ClusterConfig, file_cache::FileCache},
    lock::lock,
    system,
};

/// The highest sequence of each cluster, by its id.
type Sequences = BTreeMap<String, u64>;

/// The content of each directory that this process has read.
static SAVED: FileCache<PathBuf, Sequences> = FileCache::new();

/// The lowest sequence that one client accepts.
pub(crate) struct MinimumSequence {
    /// `None` if the user has no state directory.
    dir: Option<PathBuf>,
    lineage_id: Option<u64>,
    state: Mutex<SequenceState>,
}

struct SequenceState {
    configured: u64,
    /// By cluster, because the configuration need not name one.
    proved: Sequences,
}

impl MinimumSequence {
    /// `None` for a configuration without `cluster_key_sequence`.
    pub(crate) fn new(cluster: &ClusterConfig, ca: &Certificate) -> Option<Self> {
        let configured = cluster.cluster_key_sequence?;
        let of_ca = |dir: &PathBuf| dir.join("sequences").join(hex(&ca.public_key_sha256()));
        let dir = cluster.state_dir.as_ref().map(of_ca);
        let saved = dir.as_ref().map(|dir| SAVED.known(dir).unwrap_or_else(|| read(dir)));
        let state = SequenceState { configured, proved: saved.unwrap_or_default() };
        Some(Self { dir, lineage_id: cluster.lineage_id, state: Mutex::new(state) })
    }

    /// The configuration's file has changed. A running program never lowers its minimum.
    pub(crate) fn raise(&self, configured: u64) {
        let mut state = lock(&self.state);
        state.configured = state.configured.max(configured);
    }

    /// Checks the sequence of an HSM that has completed its handshake.
    ///
    /// # Errors
    /// The reason for refusing it, and the cure.
    pub(crate) fn check(&self, cluster_id: &str, shown: Option<u64>) -> Result<(), String> {
        let state = lock(&self.state);
        let configured = state.configured;
        let Some(shown) = shown else {
            return Err(format!(
                "the cluster's certificate has no sequence, but cluster_key_sequence requires {configured} or more: \
                 check the server addresses, and use the client.json that was made for this cluster"
            ));
        };
        let lowest = state.lowest(&self.name(cluster_id));
        if shown < lowest {
            let source = match &self.dir {
                _ if lowest == configured => "cluster_key_sequence requires".to_owned(),
                Some(dir) => format!("an HSM has already shown (see {})", dir.display()),
                None => "an HSM has already shown".to_owned(),
            };
            return Err(format!(
                "the HSM presents an outdated cluster key: its sequence is {shown}, below the {lowest} that {source}. \
                 This HSM was removed from the cluster or is cut off from it: check where the server's name leads, \
                 and run `strongroom status` in the owner's directory. If this HSM's cluster is the right one, and the \
                 client has followed a restored one by mistake, its owner runs \
                 `strongroom renew --reclaim --above {lowest}`"
            ));
        }
        Ok(())
    }

    /// Refuses sequences below `shown` from now on.
    pub(crate) fn adopt(&self, cluster_id: &str, shown: u64) {
        let (name, mut state) = (self.name(cluster_id), lock(&self.state));
        if shown > state.lowest(&name) {
            state.proved.insert(name.clone(), shown);
            drop(state);
            if let Some(Err(error)) = self.dir.as_ref().map(|dir| save(dir, &name, shown)) {
                tracing::info!(%error, "cannot save the cluster key's sequence for later processes");
            }
        }
    }

    /// The name under which this client keeps a cluster's sequence.
    fn name(&self, cluster_id: &str) -> String {
        match self.lineage_id {
            Some(lineage_id) => format!("{cluster_id}-{lineage_id:016x}"),
            None => cluster_id.to_owned(),
        }
    }
}

impl SequenceState {
    fn lowest(&self, name: &str) -> u64 {
        self.proved.get(name).map_or(self.configured, |&seen| seen.max(self.configured))
    }
}

fn read(dir: &Path) -> Sequences {
    let mut saved = Sequences::new();
    for entry in fs::read_dir(dir).into_iter().flatten().map_while(Result::ok) {
        let name = entry.file_name();
        if let Some((cluster_id, sequence)) = name.to_str().and_then(|name| name.split_once('.'))
            && let Ok(sequence) = sequence.parse::<u64>()
        {
            let highest = saved.entry(cluster_id.to_owned()).or_default();
            *highest = sequence.max(*highest);
        }
    }
    SAVED.keep(dir.to_owned(), saved.clone());
    saved
}

/// `cluster_id` is from an [`strongroom_pki::HsmName`], and so has neither a dot nor a slash.
fn save(dir: &Path, cluster_id: &str, sequence: u64) -> io::Result<()> {
    if SAVED.known(&dir.to_owned()).is_some() {
        return Err(io::Error::other("the process has changed its user or root folder"));
    }
    system::create_own_dir(dir)?;
    match fs::File::create_new(dir.join(format!("{cluster_id}.{sequence}"))) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        // For a client that this process opens after it has given up its rights.
        _ => drop(read(dir)),
    }
    Ok(())
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn no_sequence_is_saved_after_the_process_has_given_up_its_rights() {
        let dir = std::env::temp_dir().join(format!("key-sequence-{}", std::process::id()));
        save(&dir, "cluster-1", 7).unwrap();
        SAVED.move_away();
        assert!(save(&dir, "cluster-1", 8).is_err());
        let files = fs::read_dir(&dir).unwrap().count();
        fs::remove_dir_all(&dir).unwrap();
        assert_eq!(files, 1);
        assert_eq!(SAVED.known(&dir), Some(Sequences::from([("cluster-1".to_owned(), 7)])));
    }
}
