//! `strongroom restore`: a cluster on empty servers, from one backup.
//!
//! This machine opens only that file's key, and seals it to the first server's HSM. The HSM checks the whole backup and
//! reports what is in it. Only if that is the owner's, and the owner agrees, does it restore (`transfer`).
//!
//! The result is a *successor*, with the old cluster's id and kit and a new key, or a `copy` with all of its own.
//! `source` and `newest` find the backup, and `record` lets you repeat the command.

mod copy;
mod newest;
mod record;
mod source;
mod transfer;

use std::path::{Path, PathBuf};

use strongroom_aws::storage::StorageLocation;
use strongroom_provisioner::directory::{
    ClusterDescription, GatewayKind, HsmDescription, OwnerDir,
};
use strongroom_provisioner::driver::server_protocol::{ServerReply, ServerRequest};
use strongroom_provisioner::driver::{self, ServerClient, other_clusters};
use strongroom_provisioner::kit::{RecoveryKit, protect_memory};
use strongroom_provisioner::reconcile::servers;
use strongroom_provisioner::reconcile::{Reconciler, members::connect_to_leader};
use strongroom_provisioner::service_health::wait_for_gateways;
use strongroom_provisioner::{Progress, Result, bail, usage};
use strongroom_wire::admin::HsmState;

pub use self::copy::CopySettings;
use self::copy::MaskingKeySource;
use self::record::{RestoreRecord, check_same_option};
use self::source::SourceBackup;
use self::transfer::PreparedBackup;
use crate::init::{self, NewClusterSettings};
use crate::{OwnerPrompts, OwnerSecret, OwnerSession, claim, directory, members, options};

/// What only `restore` is asked for.
pub struct RestoreSettings {
    /// The backup, or a destination of backups.
    pub source: StorageLocation,
    /// For a backup of `up` or of a control plane: the directory of that region's backup key.
    pub backup_key_dir: Option<PathBuf>,
    /// For the same: its customerCA's certificate, which the backup must be under.
    pub former_ca: Option<PathBuf>,
    /// Make a new kit even for a backup that has one.
    pub new_kit: bool,
    /// Empty the backup's security group.
    pub clear_security_group: bool,
    /// Make a successor even though the old cluster responds.
    pub force: bool,
    /// Make a copy instead of a successor.
    pub copy: Option<CopySettings>,
}

impl RestoreSettings {
    fn canonical_source(&self) -> StorageLocation {
        match &self.source {
            StorageLocation::Directory(path) => {
                StorageLocation::Directory(path.canonicalize().unwrap_or_else(|_| path.clone()))
            }
            StorageLocation::Bucket(url) => {
                StorageLocation::Bucket(url.trim_end_matches('/').to_owned())
            }
        }
    }

    fn replicate_to(&self) -> Option<&Path> {
        self.copy.as_ref()?.replicate_to.as_deref()
    }
}

/// Restores a backup, or finishes that.
pub fn run(
    owner_dir: &OwnerDir,
    cluster: &NewClusterSettings,
    settings: &RestoreSettings,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    protect_memory()?;
    let command = RestoreCommand { owner_dir, cluster, settings, prompts, progress };
    let local = SourceBackup::local(settings)?;
    match directory::earlier_attempt(owner_dir, &cluster.kit_file, &cluster.servers)? {
        Some(found) => command.resume(&found, local),
        None => command.begin(local),
    }
}

#[derive(Clone, Copy)]
struct RestoreCommand<'a> {
    owner_dir: &'a OwnerDir,
    cluster: &'a NewClusterSettings,
    settings: &'a RestoreSettings,
    prompts: &'a dyn OwnerPrompts,
    progress: &'a Progress,
}

impl RestoreCommand<'_> {
    /// Checks the kit, the backup and all servers before it changes any of them.
    fn begin(&self, local: Option<SourceBackup>) -> Result {
        let Self { owner_dir, cluster, settings, prompts, progress } = *self;
        let kit_file = &cluster.kit_file;
        if settings.copy.is_some() && kit_file.exists() {
            bail!(
                "a copy gets a recovery kit of its own, and {} exists: choose a new --dir",
                kit_file.display()
            );
        }
        let existing = kit_file
            .exists()
            .then(|| directory::open_kit(owner_dir, kit_file, prompts))
            .transpose()?;
        let backup = self.prepare(existing.as_ref(), local)?;
        let SourceBackup { header, owner, .. } = &backup.source;
        let new_kit = existing.is_none().then_some(kit_file.as_path());
        let generate = |id: &str, former| {
            OwnerSession::new(
                owner_dir,
                RecoveryKit::generate(id, cluster.server_names(), former)?
                    .held_by(prompts.new_holders(&backup.holders)?),
            )
        };
        let session = match existing {
            Some(session) => session,
            None if settings.copy.is_some() => generate(&init::new_cluster_id()?, None)?,
            None => generate(&header.cluster_id, Some(owner.public_key_sha256()))?,
        };
        let servers = claim::verify_all(&session.dir, &cluster.servers, prompts)?;
        progress.step(format_args!("all {} servers have proved their token", servers.len()));
        let mut description = ClusterDescription::new(session.kit.cluster_id(), header.fips);
        description.hsms =
            servers.iter().map(claim::VerifiedServer::new_hsm).collect::<Result<_>>()?;
        directory::create(&session, &description, new_kit, prompts, progress)?;
        for (server, hsm) in servers.iter().zip(&description.hsms) {
            server.claim(&session, &description, &hsm.hsm_id, progress)?;
        }
        self.start(&session, &description)?;
        self.restore(&session, description, backup)
    }

    /// Goes on where an earlier command in this directory has stopped.
    fn resume(&self, found: &ClusterDescription, local: Option<SourceBackup>) -> Result {
        let Self { owner_dir, cluster, settings, prompts, progress } = *self;
        let header = local.as_ref().map(|it| &it.header);
        if is_running(found) {
            RestoreRecord::of_repeated(owner_dir, found, settings, header)?;
        } else if settings.copy.is_some() {
            check_same_option(owner_dir, "--copy", cluster.kit_file.exists(), true)?;
        }
        let (session, description) = init::resume(owner_dir, cluster, prompts, progress)?;
        local.iter().try_for_each(|it| it.check_key_options(&session.kit, settings))?;
        self.start(&session, &description)?;
        if !is_running(&description)
            && driver::status(&session.dir, first_hsm(&description)?)?.state() == HsmState::Waiting
        {
            let backup = self.prepare(Some(&session), local)?;
            let is_copy = description.cluster_id != backup.source.header.cluster_id;
            check_same_option(owner_dir, "--copy", is_copy, settings.copy.is_some())?;
            return self.restore(&session, description, backup);
        }
        let record = RestoreRecord::of_repeated(owner_dir, &description, settings, header)?;
        progress.step(format_args!(
            "! the servers were restored from {} before, and keep their changes since then",
            settings.source
        ));
        self.finish(&session, description, record.had_kit)
    }

    /// `session` has the new cluster's kit, if that exists.
    fn prepare(
        &self,
        session: Option<&OwnerSession>,
        local: Option<SourceBackup>,
    ) -> Result<PreparedBackup> {
        let Self { owner_dir, settings, prompts, progress, .. } = *self;
        let open = |file| crate::kit_files::open(file, OwnerSecret::OriginalPassphrase, prompts);
        let original = settings
            .copy
            .as_ref()
            .and_then(|it| it.original_kit.as_deref())
            .map(open)
            .transpose()?;
        let successor = session.filter(|_| settings.copy.is_none());
        let kit = original.as_ref().or(successor.map(|it| &it.kit));
        let source =
            local.map_or_else(|| SourceBackup::fetch(owner_dir, kit, settings, progress), Ok)?;
        if kit.is_none() && source.header.kit && !settings.new_kit {
            return Err(crate::kit_files::missing(&self.cluster.kit_file));
        }
        let file_key = source.key(kit, settings)?;
        let is_under_kit = kit.is_some_and(|kit| source.is_under(kit));
        if let Some(session) = successor {
            self.check_old_cluster(session, &source)?;
        }
        if let Some(original) = &original {
            let members = other_clusters::responding(
                &*owner_dir.as_owner(original)?,
                &self.cluster.server_names(),
                None,
            );
            if let Some(member) = members.first() {
                bail!(
                    "{member} is a server of {} itself: name empty servers for the copy",
                    original.cluster_id()
                );
            }
        }
        let masking = settings
            .replicate_to()
            .map(|dir| MaskingKeySource::fetch(dir, kit, progress))
            .transpose()?;
        let holders = kit.map(|kit| kit.holders().clone()).unwrap_or_default();
        Ok(PreparedBackup { holders, source, file_key, is_under_kit, masking })
    }

    /// A successor takes the old cluster's clients, so that one should be gone.
    fn check_old_cluster(&self, session: &OwnerSession, source: &SourceBackup) -> Result {
        let mut servers = session.kit.first_servers().to_vec();
        // The kit may still be in the old cluster's directory, which knows servers that came after the backup.
        let beside_kit =
            self.cluster.kit_file.parent().and_then(|dir| OwnerDir::at(dir).find().ok()?);
        let known = beside_kit.iter().flat_map(|it| &it.hsms).filter_map(HsmDescription::location);
        servers.extend(known.map(ToString::to_string).chain(source.header.servers.iter().cloned()));
        self.check_stopped(session, &servers)
    }

    /// An earlier successor may run under names that only the new servers' destination has.
    fn check_other_successors(
        &self,
        session: &OwnerSession,
        description: &ClusterDescription,
        asked: &[String],
    ) -> Result {
        let clients = || ServerClient::all(&session.dir, description);
        let mut servers = Vec::new();
        for client in clients() {
            // A destination that fails is reported later, and must not stop a restore.
            if let Ok(ServerReply::Servers(named)) =
                client.open()?.call(&ServerRequest::ListBackupServers)
            {
                servers.extend(named.into_iter().filter(|it| !asked.contains(it)));
            }
        }
        let Err(refusal) = self.check_stopped(session, &servers) else { return Ok(()) };
        for client in clients() {
            client.open()?.call(&ServerRequest::Erase { force: false })?;
        }
        bail!("{refusal}\nThe new servers are empty again. A copy needs a new --dir.")
    }

    fn check_stopped(&self, session: &OwnerSession, servers: &[String]) -> Result {
        let responding = other_clusters::responding(&session.dir, servers, None).join(", ");
        let id = session.kit.cluster_id();
        match (responding.is_empty(), self.settings.force) {
            (true, _) => {}
            (false, true) => self.progress.step(format_args!(
                "! {id} still runs on {responding}. A client that reaches the restored cluster refuses those from then on"
            )),
            (false, false) => bail!(
                "nothing was restored, because {id} still runs on {responding}, and a restored cluster would take its \
                 clients.\n  For staging, a rehearsal or one deleted key, add --copy.\n  If it has only lost its majority, \
                 `strongroom recover` continues with the survivors.\n  To replace it, make a last backup with \
                 `strongroom backup create` and stop those servers, or add --force."
            ),
        }
        Ok(())
    }

    fn start(&self, session: &OwnerSession, description: &ClusterDescription) -> Result {
        let mut reconciler = Reconciler::new(&session.dir, self.progress, false);
        reconciler.start(description)?;
        if reconciler.check().is_err() && is_running(description) {
            bail!(
                "{} is the directory of a cluster that has lost servers. To restore onto empty ones, give a new --dir and \
                 --kit",
                session.dir.dir().display()
            );
        }
        reconciler.check()
    }

    fn restore(
        &self,
        session: &OwnerSession,
        mut description: ClusterDescription,
        backup: PreparedBackup,
    ) -> Result {
        if self.settings.copy.is_none() {
            self.check_other_successors(session, &description, &backup.source.header.servers)?;
        }
        let had_kit = backup.source.header.kit;
        transfer::run(self, session, &mut description, backup)?;
        self.finish(session, description, had_kit)
    }

    /// From a restored first server to a whole cluster whose gateways answer.
    fn finish(
        &self,
        session: &OwnerSession,
        mut description: ClusterDescription,
        had_kit: bool,
    ) -> Result {
        let Self { cluster, settings, prompts, progress, .. } = *self;
        let owner_dir = &session.dir;
        // The others join only a cluster whose certificate is under the kit.
        servers::certify_newest_key(owner_dir, &description, &session.kit, progress)?;
        members::reconcile(session, &mut description, progress)?;
        for kind in GatewayKind::ALL {
            if had_kit && description.gateways(kind).as_ref().is_some_and(|it| it.generation == 0) {
                // The restore has begun one new generation.
                let generation = crate::gateways::password_generation(
                    &connect_to_leader(owner_dir, &description.hsms)?.1,
                ) - 1;
                description.gateways(kind).get_or_insert_default().generation = generation;
            }
        }
        init::complete(session, &mut description, cluster, None, prompts, progress)?;
        wait_for_gateways(owner_dir, &description)?;
        options::check_passwords(owner_dir, prompts)?;
        settings.copy.iter().try_for_each(|copy| copy.finish(session, progress))
    }
}

/// Whether the servers have formed their cluster.
fn is_running(description: &ClusterDescription) -> bool {
    description.hsms.iter().any(|hsm| hsm.server.as_ref().is_some_and(|it| it.has_joined))
}

fn first_hsm(description: &ClusterDescription) -> Result<&HsmDescription> {
    description.hsms.first().ok_or_else(|| usage!("name at least one server"))
}
