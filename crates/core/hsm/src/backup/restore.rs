//! Starts a cluster from a backup, with its users, keys and handles, on an HSM that has no cluster.
//!
//! The HSM checks the whole backup first. It then writes the state, the membership, and last the cluster's secrets.
//! After a crash before that, it still waits for a cluster, and you can repeat the restore.

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use strongroom_cluster::Node;
use strongroom_crypto::SecretBytes;
use strongroom_engine::MaskedObjectChecker;
use strongroom_pki::Certificate;
use strongroom_store::{
    ClusterSecrets, DataDirectory, InitialContent, RootSecrets, Store, read_bodies, read_state,
};
use strongroom_vault::{
    Handle, NodeId, Object, ObjectId, Replicator as _, State, SuccessorChanges,
};
use strongroom_wire::backup::{BackupContents, SuccessorOptions};
use strongroom_wire::supervision::BACKUP_FILE_KEY_INFO;

use super::format::{BackupError, BackupHeader, BackupPartReader, PartKey};
use super::{BackupKeys, copy, lineage, recipients};
use crate::Error;
use crate::config::mode_name;
use crate::data_dir::membership::Membership;
use crate::hsm::{Hsm, Member};
use crate::os::clock;
use crate::service::cluster_key;
use crate::service::engine_keys::EngineKeys;

/// The first member of a cluster.
const FIRST: NodeId = NodeId(1);
/// The time for a lone voter to commit its log.
const READY_TIMEOUT: Duration = Duration::from_secs(10);

/// A backup that this HSM can open, in its file.
pub(super) struct OpenedBackup<'a> {
    path: &'a Path,
    pub(super) header: BackupHeader,
    key: SecretBytes,
}

impl<'a> OpenedBackup<'a> {
    /// `sealed_key` is the file's key, sealed to this HSM; if it is empty, one of `keys` must fit.
    ///
    /// # Errors
    /// If the backup does not suit this HSM, or no key opens it.
    pub(super) fn new(
        hsm: &Hsm,
        keys: &BackupKeys,
        path: &'a Path,
        sealed_key: &[u8],
    ) -> Result<Self, BackupError> {
        let header =
            BackupHeader::read(&mut BufReader::new(File::open(path).map_err(BackupError::Io)?))?;
        let fips = header.description.fips;
        if let Some(own) = hsm.fips_mode.filter(|own| *own != fips) {
            let (backup, own) = (mode_name(fips), mode_name(own));
            return Err(BackupError::OtherMode { backup, own });
        }
        let key = if sealed_key.is_empty() {
            recipients::open(hsm, keys, &header)?
        } else {
            hsm.open_sealed(BACKUP_FILE_KEY_INFO, sealed_key)
                .ok_or(BackupError::Part("the backup's key was sealed to another HSM"))?
        };
        Ok(Self { path, header, key })
    }

    /// Checks all of it, and returns its secrets, its state and its summary.
    ///
    /// # Errors
    /// If it has been altered.
    pub(super) fn check(&self) -> Result<(ClusterSecrets, State, BackupContents), BackupError> {
        let (secrets, state) = self.state()?;
        let allows_members = state.personality().check_allows_members();
        allows_members.map_err(|refusal| BackupError::NotNow(refusal.to_string()))?;
        check_owner(&secrets, &state)?;
        self.check_objects(&secrets, &state)?;
        let contents = contents(&self.header, &state);
        Ok((secrets, state, contents))
    }

    /// Reads the cluster's secrets, then passes the snapshot's chunks to `read`.
    fn read<T>(
        &self,
        read: impl FnOnce(
            &mut dyn Iterator<Item = Result<SecretBytes, strongroom_store::Error>>,
        ) -> Result<T, BackupError>,
    ) -> Result<(ClusterSecrets, T), BackupError> {
        let file = BufReader::new(File::open(self.path).map_err(BackupError::Io)?);
        let (secrets, parts) = read_secrets(file, &self.key)?;
        // The store's error can't describe a bad part, so keep the cause here.
        let mut wrong = None;
        let mut chunks = parts.map(|part| {
            part.map_err(|e| {
                wrong = Some(e);
                strongroom_store::Error::Snapshot("a part fails its integrity check")
            })
        });
        let done = read(&mut chunks);
        drop(chunks);
        match wrong {
            Some(wrong) => Err(wrong),
            None => Ok((secrets, done?)),
        }
    }

    /// The state in it.
    ///
    /// # Errors
    /// If it has been altered.
    pub(super) fn state(&self) -> Result<(ClusterSecrets, State), BackupError> {
        self.read(|chunks| Ok(read_state(chunks)?))
    }

    /// Passes each object's sealed body to `visit`.
    pub(super) fn read_bodies(
        &self,
        visit: impl FnMut(ObjectId, &[u8]),
    ) -> Result<(), BackupError> {
        self.read(|chunks| Ok(read_bodies(chunks, visit)?)).map(drop)
    }

    /// Whether each object opens under the cluster's secrets.
    fn check_objects(&self, secrets: &ClusterSecrets, state: &State) -> Result<(), BackupError> {
        let (objects, opener) = (objects_by_id(state), checker(secrets)?);
        let mut opened = 0;
        self.read_bodies(|id, body| {
            opened +=
                usize::from(objects.get(&id).is_some_and(|object| opener.opens(object, body)));
        })?;
        if opened == state.stored_object_count() {
            Ok(())
        } else {
            Err(BackupError::Damaged("some of its keys cannot be decrypted"))
        }
    }
}

/// The secrets of a backup with this key, and its remaining parts.
pub(super) fn read_secrets<R: Read>(
    mut file: R,
    key: &SecretBytes,
) -> Result<(ClusterSecrets, BackupPartReader<R>), BackupError> {
    let header = BackupHeader::read(&mut file)?;
    let mut parts = BackupPartReader::new(file, PartKey::new(key, header.hash)?);
    let first = parts.next().ok_or(BackupError::Damaged("it is empty"))??;
    Ok((ClusterSecrets::from_bytes(first.as_bytes())?, parts))
}

fn objects_by_id(state: &State) -> HashMap<ObjectId, &Object> {
    state.stored_objects_after(Handle(0)).map(|object| (object.id, object)).collect()
}

pub(super) fn checker(secrets: &ClusterSecrets) -> Result<MaskedObjectChecker, BackupError> {
    let keys = RootSecrets::generate_alone(String::new())?.with_cluster(secrets.clone());
    Ok(MaskedObjectChecker::new(Arc::new(EngineKeys(Arc::new(keys))), secrets.masking_domain))
}

/// Begins a cluster from a backup.
///
/// # Errors
/// After an error the HSM still waits for a cluster.
pub(super) fn restore(
    hsm: &Arc<Hsm>,
    keys: &BackupKeys,
    backup: &OpenedBackup<'_>,
    successor: Option<SuccessorOptions>,
) -> Result<BackupContents, BackupError> {
    let device = hsm.device.as_ref().filter(|device| !device.witness);
    let device =
        device.ok_or(BackupError::Part("a witness or a local HSM cannot restore a backup"))?;
    if successor.is_some() && !hsm.is_supervised() {
        // A control plane could make itself the owner.
        return Err(BackupError::Part("only a server's HSM gives a restored cluster a new key"));
    }
    let (original, mut state, contents) = backup.check()?;
    let (secrets, copy) = match successor.as_ref().and_then(|it| it.copy.clone()) {
        Some(options) => copy::prepare(hsm, (&original, &state), options)
            .map(|(secrets, copy)| (secrets, Some(copy)))?,
        // The new cluster gets fresh log and ticket keys.
        None => (original.apart()?, None),
    };
    let (lineage_id, lineage_history) = lineage::begin(&state, contents.made_ms)?;
    state.restore_to(device.as_member(), secrets.epoch(), clock::now_ms());
    if let Some(SuccessorOptions { trust_anchor, clear_security_group, .. }) = successor {
        let trust_anchor = Some(trust_anchor).filter(|anchor| !anchor.is_empty());
        state.prepare_successor(SuccessorChanges {
            ownership: crate::service::ownership::settings_for_new_kit(&state),
            trust_anchor,
            clear_security_group,
            lineage_id,
            lineage_history,
        });
    } else {
        state.drop_appliance_rules();
    }
    if let Some(copy) = copy {
        state.prepare_copy(copy);
        let (objects, from, to) = (objects_by_id(&state), checker(&original)?, checker(&secrets)?);
        write_store(hsm, backup, &state, |id, body| from.remask_for(&to, objects.get(&id)?, body))?;
    } else {
        write_store(hsm, backup, &state, |_, body| Some(body.to_vec()))?;
    }
    let membership = Membership::first(state.cluster_id().to_owned());
    // The member loads its own.
    drop(state);
    let kept = membership.save(hsm.path());
    // From here on the HSM has a cluster.
    let kept = kept.and_then(|()| Ok(hsm.secrets.adopt(secrets)?));
    if let Err(e) = kept {
        hsm.while_waiting(|folder| discard_interrupted_restore(&folder))?;
        return Err(e.into());
    }
    let member = hsm.start_member(membership)?;
    keys.shares().forget();
    restored(&member);
    Ok(contents)
}

/// Writes the first state, and the backup's objects as `convert` returns them.
fn write_store(
    hsm: &Hsm,
    backup: &OpenedBackup<'_>,
    state: &State,
    convert: impl Fn(ObjectId, &[u8]) -> Option<Vec<u8>>,
) -> Result<(), BackupError> {
    let (position, membership) = Node::beginning(FIRST, &hsm.peer());
    hsm.while_waiting(|folder| {
        let (mut store, _, _) = Store::open(folder, Arc::clone(&hsm.secrets))?;
        let content = InitialContent { state, position, membership };
        let restored = backup.read(|chunks| Ok(store.restore(chunks, content, convert)?));
        let closed = store.close();
        restored?;
        closed.map_err(BackupError::from)
    })
}

fn restored(member: &Member) {
    if !member.node.ready(READY_TIMEOUT) {
        tracing::warn!("timed out waiting for this HSM to commit its own Raft log");
    }
    let standing = member.node.state().read().appliance_standing();
    let unverified = standing.into_iter().flat_map(|it| it.ordinary).map(|id| {
        format!(
            "restored onto {id}, which counts as an ordinary server until the owner verifies it"
        )
    });
    super::record_event(member, "restore-backup", unverified.collect());
    tracing::warn!(cluster = member.membership.cluster_id, "restored from a backup");
}

/// Sets aside the store of an interrupted restore. An HSM without a cluster has no use for it.
///
/// # Errors
/// If the file system fails.
pub(crate) fn discard_interrupted_restore(folder: &DataDirectory) -> Result<(), Error> {
    if let Some(aside) = Store::set_aside(folder)? {
        tracing::warn!(?aside, "a restore was interrupted: moved its incomplete store aside");
    }
    Ok(())
}

/// The owner's certificate must be over a key among the secrets: without that key nobody can make a backup that passes
/// for the cluster's.
pub(super) fn check_owner(secrets: &ClusterSecrets, state: &State) -> Result<(), BackupError> {
    let wrong =
        || BackupError::Damaged("its cluster key does not match the cluster certificate in it");
    let certificate = state.cluster_certificate().and_then(|der| Certificate::from_der(der).ok());
    let keys = RootSecrets::generate_alone(String::new())?.with_cluster(secrets.clone());
    let key = cluster_key(&keys, state.certified_generation()).map_err(|_| wrong())?;
    let matches = certificate.is_some_and(|certificate| certificate.public_key == key.public_key());
    if matches && secrets.masking_domain == state.masking_domain() { Ok(()) } else { Err(wrong()) }
}

/// Summarises a backup for the provisioner.
pub(super) fn contents(header: &BackupHeader, state: &State) -> BackupContents {
    let pem =
        |der: Option<&[u8]>| strongroom_files::pem::encode("CERTIFICATE", der.unwrap_or_default());
    BackupContents {
        cluster_id: state.cluster_id().to_owned(),
        made_ms: header.description.made_ms,
        users: state.users().count() as u64,
        objects: state.object_count() as u64,
        digest: state.lasting_digest().to_vec(),
        cluster_certificate: pem(state.cluster_certificate()),
        trust_anchor: pem(state.trust_anchor()),
        differences: Vec::new(),
        difference_count: None,
        found: None,
        scheduled_deletions: state.scheduled_deletions() as u64,
        user_names: state
            .users()
            .filter(|user| user.verifier.is_some() || user.is_password_disabled())
            .map(|user| format!("{} ({})", user.name, super::role_name(user.role)))
            .collect(),
        security_group: state.security_group().map(ToString::to_string).collect(),
    }
}
