//! One token's state, kept equal to a file that other processes change too.
//!
//! A change locks the file, loads it again if its revision is new, applies the entry, and commits. Logins stay in this
//! process's memory, so using a token never writes to it.
//!
//! Each request first opens the file and reads its revision, in three system calls. Without that, a key that another
//! process has destroyed would stay usable.

use std::collections::HashMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use cryptoki_sys::{CKR_DEVICE_ERROR, CKR_DEVICE_REMOVED, CKR_TOKEN_WRITE_PROTECTED};
use strongroom_crypto::SecretBytes;
use strongroom_store::{
    TokenContents, TokenDatabase, TokenDatabaseError, TokenRevision, TokenSummary,
};
use strongroom_vault::{
    Command, CommittedEntry, Entry, JoinPolicy, LogIndex, ObjectId, Personality, Phase, Refusal,
    ReplicationError, Replicator, Role, SharedState, State, StateChange,
};

use crate::lock;

/// A token's cluster id is this and its serial number.
const CLUSTER_ID_PREFIX: &str = "softhsm2-";
const KEY_BYTES: usize = 32;

/// The [`Replicator`] of one token.
pub(super) struct TokenReplicator {
    shared: SharedState,
    masking_key: SecretBytes,
    /// Taken before `shared`'s lock.
    file: Mutex<TokenFile>,
    /// Proposals that have `file` or wait for it. Only the last one writes the summary.
    proposals: AtomicUsize,
    blobs: Mutex<HashMap<ObjectId, Vec<u8>>>,
}

struct TokenFile {
    database: TokenDatabase,
    loaded: LoadedRevision,
    is_summary_stale: bool,
}

/// What the state in memory is a copy of.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LoadedRevision {
    /// Nothing: this is the free slot, before C_InitToken.
    Uninitialized,
    /// This revision of the file.
    File(TokenRevision),
    /// The state has a change that the file lacks.
    Diverged,
}

/// Why a token can't be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum TokenError {
    #[error("it was deleted or replaced: call C_Finalize and C_Initialize")]
    Removed,
    #[error(transparent)]
    Database(#[from] TokenDatabaseError),
}

impl TokenReplicator {
    /// Loads a token. If it has no file, it is an uninitialised one with this serial number.
    pub(super) fn open(mut database: TokenDatabase, serial_number: &str) -> Result<Self, Refusal> {
        let path = database.path().to_owned();
        let open = || {
            let (mut state, masking_key, blobs, loaded) = if database.revision()?.is_some() {
                let contents = database.read()?;
                let state = load(&contents)?;
                (
                    state,
                    contents.masking_key,
                    contents.blobs,
                    LoadedRevision::File(contents.revision),
                )
            } else {
                let state = uninitialized(serial_number)?;
                (state, random_key()?, HashMap::new(), LoadedRevision::Uninitialized)
            };
            state.continue_from(State::new(), first_index());
            let (file, blobs) = (
                Mutex::new(TokenFile { database, loaded, is_summary_stale: false }),
                Mutex::new(blobs),
            );
            Ok(Self {
                shared: SharedState::new(state),
                masking_key,
                file,
                proposals: AtomicUsize::new(0),
                blobs,
            })
        };
        open().map_err(|error: TokenDatabaseError| TokenError::from(error).refusal(&path))
    }

    pub(super) fn masking_key(&self) -> SecretBytes {
        SecretBytes::copied(self.masking_key.as_bytes())
    }

    pub(super) fn serial_number(&self) -> String {
        serial_number(&self.shared.read()).to_owned()
    }

    pub(super) fn is_initialized(&self) -> bool {
        lock(&self.file).loaded != LoadedRevision::Uninitialized
    }

    /// Loads the file again if another process has changed it.
    pub(super) fn refresh(&self) -> Result<(), Refusal> {
        let mut file = lock(&self.file);
        self.follow(&mut file).map_err(|error| error.refusal(file.database.path()))
    }

    fn follow(&self, file: &mut TokenFile) -> Result<(), TokenError> {
        match file.database.revision()? {
            None if file.loaded == LoadedRevision::Uninitialized => Ok(()),
            None => Err(TokenError::Removed),
            Some(revision) if file.loaded == LoadedRevision::File(revision) => Ok(()),
            Some(_) => {
                let contents = file.database.read()?;
                self.reload(file, contents, &mut self.shared.write())
            }
        }
    }

    fn reload(
        &self,
        file: &mut TokenFile,
        contents: TokenContents,
        state: &mut State,
    ) -> Result<(), TokenError> {
        if !contents.masking_key.ct_eq(self.masking_key.as_bytes()) {
            return Err(TokenError::Removed);
        }
        let previous = std::mem::replace(state, load(&contents)?);
        state.continue_from(previous, LogIndex(0));
        *lock(&self.blobs) = contents.blobs;
        file.loaded = LoadedRevision::File(contents.revision);
        self.shared.publish(state.applied());
        Ok(())
    }

    /// Applies an entry, and writes its changes unless they are a login's.
    fn commit(&self, file: &mut TokenFile, entry: Entry) -> Result<CommittedEntry, TokenError> {
        if concerns_only_logins(&entry.command) {
            self.follow(file)?;
            let (committed, _) = apply(&mut self.shared.write(), entry);
            return Ok(committed);
        }
        let names_token = matches!(entry.command, Command::InitToken { .. });
        let committed = if file.loaded == LoadedRevision::Uninitialized {
            self.create(file, entry)?
        } else {
            self.update(file, entry)?
        };
        if names_token && committed.result.is_ok() {
            let state = self.shared.read();
            // The token exists by now, and only SoftHSM2's own tool reads this file.
            let _ = file.database.write_token_object(state.token_label(), serial_number(&state));
        }
        file.is_summary_stale |= committed.result.is_ok();
        Ok(committed)
    }

    /// Applies an entry to the free slot. C_InitToken creates its file.
    fn create(&self, file: &mut TokenFile, entry: Entry) -> Result<CommittedEntry, TokenError> {
        let mut state = self.shared.write();
        let (committed, _) = apply(&mut state, entry);
        if state.phase() == Phase::Active {
            match file.database.create(&self.masking_key, state.records()) {
                Ok(revision) => file.loaded = LoadedRevision::File(revision),
                Err(error) => {
                    let blank = uninitialized(serial_number(&state))?;
                    let previous = std::mem::replace(&mut *state, blank);
                    state.continue_from(previous, LogIndex(0));
                    return Err(error.into());
                }
            }
        }
        Ok(committed)
    }

    /// Holds the state's lock until the file has the change, so that nobody sees one that fails.
    fn update(&self, file: &mut TokenFile, entry: Entry) -> Result<CommittedEntry, TokenError> {
        self.follow(file)?;
        let transaction = file.database.begin()?;
        let mut state = self.shared.write();
        if file.loaded != LoadedRevision::File(transaction.revision()?) {
            self.reload(file, transaction.read()?, &mut state)?;
        }
        let (committed, changes) = apply(&mut state, entry);
        if committed.result.is_err() {
            return Ok(committed);
        }
        match transaction.commit(&changes) {
            Ok(revision) => file.loaded = LoadedRevision::File(revision),
            Err(error) => {
                // If this fails too, every request tries it again first.
                file.loaded = LoadedRevision::Diverged;
                let contents = file.database.read()?;
                self.reload(file, contents, &mut state)?;
                return Err(error.into());
            }
        }
        let mut blobs = lock(&self.blobs);
        for change in changes {
            match change {
                StateChange::PutBlob { id, blob } => drop(blobs.insert(id, blob)),
                StateChange::DeleteBlob { id } => drop(blobs.remove(&id)),
                StateChange::Clear => blobs.clear(),
                StateChange::Put { .. } | StateChange::Delete { .. } => {}
            }
        }
        Ok(committed)
    }
}

impl Replicator for TokenReplicator {
    fn propose(&self, entry: Entry) -> Result<CommittedEntry, ReplicationError> {
        self.proposals.fetch_add(1, Ordering::Relaxed);
        let mut file = lock(&self.file);
        let committed = self.commit(&mut file, entry);
        if self.proposals.fetch_sub(1, Ordering::Relaxed) == 1
            && std::mem::take(&mut file.is_summary_stale)
            && let LoadedRevision::File(revision) = file.loaded
        {
            // Without it, listing the token only takes longer.
            let _ = file.database.write_summary(revision, &summary(&self.shared.read()));
        }
        let index = self.shared.read().applied();
        self.shared.publish(index);
        // A refusal is final. After a `ReplicationError` the client would look for another HSM.
        Ok(committed.unwrap_or_else(|error| CommittedEntry {
            index,
            result: Err(error.refusal(file.database.path())),
        }))
    }

    /// Each request has begun with [`TokenReplicator::refresh`].
    fn read_barrier(&self) -> Result<LogIndex, ReplicationError> {
        Ok(self.shared.durable())
    }

    fn state(&self) -> &SharedState {
        &self.shared
    }

    fn blob(&self, id: ObjectId) -> Result<Option<Vec<u8>>, ReplicationError> {
        Ok(lock(&self.blobs).get(&id).cloned())
    }
}

impl TokenError {
    fn refusal(&self, path: &std::path::Path) -> Refusal {
        let code = match self {
            Self::Removed => CKR_DEVICE_REMOVED,
            Self::Database(TokenDatabaseError::ReadOnly) => CKR_TOKEN_WRITE_PROTECTED,
            Self::Database(_) => CKR_DEVICE_ERROR,
        };
        Refusal::new(code, format!("token {}: {self}", path.display()))
    }
}

/// Whether a command changes only logins, counts of wrong PINs, and the time.
fn concerns_only_logins(command: &Command) -> bool {
    matches!(
        command,
        Command::ChargeLogin { .. }
            | Command::OpenLogin { .. }
            | Command::RefundLogin { .. }
            | Command::RefundCharge { .. }
            | Command::ConfirmCharge { .. }
            | Command::SeeLogins { .. }
            | Command::CloseLogins { .. }
            | Command::Tick { .. }
    )
}

fn apply(state: &mut State, entry: Entry) -> (CommittedEntry, Vec<StateChange>) {
    let index = LogIndex(state.applied().0.saturating_add(1));
    let (result, changes) = state.apply(index, entry);
    (CommittedEntry { index, result }, changes)
}

fn load(contents: &TokenContents) -> Result<State, TokenDatabaseError> {
    let mut state = State::new();
    let loaded = contents.records.iter().try_for_each(|(key, value)| state.load(key, value));
    loaded
        .and_then(|()| state.finish_load())
        .map_err(|error| TokenDatabaseError::Damaged(error.to_string()))?;
    if state.personality() != Personality::SoftHsm2 || contents.masking_key.len() != KEY_BYTES {
        return Err(TokenDatabaseError::Damaged("it holds no token".to_owned()));
    }
    Ok(state)
}

fn uninitialized(serial_number: &str) -> Result<State, TokenDatabaseError> {
    let mut masking_domain = [0; 16];
    strongroom_crypto::random(&mut masking_domain)?;
    let command = Command::CreateCluster {
        masking_domain,
        cluster_id: format!("{CLUSTER_ID_PREFIX}{serial_number}"),
        personality: Personality::SoftHsm2,
        join_policy: JoinPolicy::Owner,
    };
    let mut state = State::new();
    let (committed, _) = apply(&mut state, Entry::of_system(command));
    committed.result.map_err(|refusal| TokenDatabaseError::Damaged(refusal.to_string()))?;
    Ok(state)
}

pub(super) fn random_key() -> Result<SecretBytes, strongroom_crypto::Error> {
    let mut key = SecretBytes::zeroed(KEY_BYTES);
    strongroom_crypto::random(key.as_mut_bytes())?;
    Ok(key)
}

fn summary(state: &State) -> TokenSummary {
    TokenSummary {
        label: state.token_label().to_vec(),
        serial_number: serial_number(state).to_owned(),
        has_user_pin: state
            .users()
            .any(|user| user.role == Role::CryptoUser && user.verifier.is_some()),
    }
}

fn serial_number(state: &State) -> &str {
    state.cluster_id().trim_start_matches(CLUSTER_ID_PREFIX)
}

/// A client may have seen an earlier process's indices, which no file records. Microseconds rise faster than they do.
fn first_index() -> LogIndex {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    LogIndex(u64::try_from(since_1970.as_micros()).unwrap_or_default())
}
