//! `restore --copy`: what a cluster needs to run beside its original.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use strongroom_client::config::{ClusterFlag, ConfigDocument};
use strongroom_crypto::SecretBytes;
use strongroom_description::GatewayKind;
use strongroom_files::escape::shell_quote;
use strongroom_hsm::{BACKUP_HEAD_BYTES_MAX, open_backup_file_key};
use strongroom_kit::RecoveryKit;
use strongroom_provisioner::admin::AdminClient;
use strongroom_provisioner::directory::OwnerDir;
use strongroom_provisioner::driver::connect_to_leader;
use strongroom_provisioner::{Error, Progress, Result, bail, usage};
use strongroom_wire::backup::{CopiedGatewayUser, CopyOptions};
use strongroom_wire::cure;
use strongroom_wire::supervision::{BACKUP_FILE_KEY_INFO, GATEWAY_PASSWORD_INFO};

use crate::{OwnerSession, backups, directory};

/// A copy's first cluster key has this generation, from which its gateways' passwords follow.
const FIRST_GENERATION: u64 = 1;

/// What only `restore --copy` is asked for.
pub struct CopySettings {
    /// The original's recovery kit, unless something else opens the backup.
    pub original_kit: Option<PathBuf>,
    /// The owner's directory of the cluster to which the copy must be able to replicate keys.
    pub replicate_to: Option<PathBuf>,
    /// How the names of the KMIP gateway's records for its CA and its clients begin.
    pub kmip_credential_records: &'static [&'static str],
}

/// The beginning of a new backup of a running cluster, which has its present masking key. An older backup's is of no
/// use: a cluster forgets that soon after a restore or a removal.
pub(super) struct MaskingKeySource {
    head: Vec<u8>,
    file_key: SecretBytes,
}

impl MaskingKeySource {
    pub(super) fn fetch(
        dir: &Path,
        kit: Option<&RecoveryKit>,
        progress: &Progress,
    ) -> Result<Self> {
        let kit = kit
            .ok_or_else(|| usage!("--replicate-to needs that cluster's recovery kit: add --kit"))?;
        let target = OwnerDir::at(dir).as_owner(kit)?;
        if target.find()?.is_none_or(|it| !it.has_servers() || it.cluster_id != kit.cluster_id()) {
            bail!(
                "--replicate-to must name the --dir of {}, and {} is not that",
                kit.cluster_id(),
                dir.display()
            );
        }
        directory::refresh(&target)?;
        if connect_to_leader(&target, &target.description()?.hsms)?.1.requires_appliances() {
            bail!(
                "{} takes appliances only, and no replicated key. Leave out --replicate-to, or bring keys back with {}",
                kit.cluster_id(),
                cure!(target, "backup rescue FILE --label LABEL")
            );
        }
        let warn = |failure| progress.step(format_args!("! {failure}"));
        let made = backups::create(&target, warn)?;
        let (_lock, file) = (target.lock_for_fetched_backup(progress)?, target.fetched_backup());
        backups::fetch(&target, made.first().map(|it| it.backup.name.as_str()), &file, warn)?;
        let mut head = Vec::new();
        File::open(&file)
            .and_then(|it| it.take(BACKUP_HEAD_BYTES_MAX).read_to_end(&mut head))
            .map_err(Error::file(&file))?;
        let file_key = open_backup_file_key(&file, kit.backup_key()).map_err(Error::file(&file))?;
        fs::remove_file(&file).map_err(Error::file(&file))?;
        let file_key = file_key.ok_or_else(|| {
            usage!("the recovery kit does not open the backups of {}", dir.display())
        })?;
        Ok(Self { head, file_key })
    }
}

impl CopySettings {
    /// The options for this HSM. `kit` is the copy's.
    pub(super) fn options(
        &self,
        hsm: &mut AdminClient,
        kit: &RecoveryKit,
        masking: Option<&MaskingKeySource>,
    ) -> Result<CopyOptions> {
        let mut options =
            CopyOptions { cluster_id: kit.cluster_id().to_owned(), ..CopyOptions::default() };
        for kind in GatewayKind::ALL {
            let password = kit.gateway_password(kind, FIRST_GENERATION);
            let records =
                if kind == GatewayKind::Kmip { self.kmip_credential_records } else { &[] };
            options.gateway_users.push(CopiedGatewayUser {
                name: kind.user().to_owned(),
                sealed_password: hsm.seal_to_hsm(GATEWAY_PASSWORD_INFO, password.as_bytes())?,
                record_prefixes: records.iter().map(ToString::to_string).collect(),
            });
        }
        if let Some(MaskingKeySource { head, file_key }) = masking {
            options.masking_backup.clone_from(head);
            options.masking_backup_key =
                hsm.seal_to_hsm(BACKUP_FILE_KEY_INFO, file_key.as_bytes())?;
        }
        Ok(options)
    }

    /// Says what the finished copy holds, and writes the configuration for `key replicate`.
    pub(super) fn finish(&self, session: &OwnerSession, progress: &Progress) -> Result {
        let id = session.kit.cluster_id();
        progress.step(format_args!(
            "! {id} is a copy. It holds the original's keys, users' passwords and bindings, and KMS access keys: guard it as well"
        ));
        let Some(target) = self.replicate_to.as_deref().map(OwnerDir::at) else { return Ok(()) };
        let (target_id, path) =
            (target.description()?.cluster_id, session.dir.dir().join("replicate.json"));
        fs::copy(target.client_config(), &path).map_err(Error::file(&target.client_config()))?;
        let mut both = ConfigDocument::open(&path)?;
        both.add_cluster(id)?;
        both.set_hsm_ca(&session.kit.customer_ca().pem());
        both.set_servers(&ConfigDocument::open(session.dir.client_config())?.servers());
        both.set_option(ClusterFlag::DisableKeyAvailabilityCheck, true);
        both.save()?;
        progress.step(format_args!(
            "! it has the masking key of {target_id}, and so can open that cluster's later backups too. Erase its servers \
             and its backups when you have replicated the keys:"
        ));
        progress.line(format_args!(
            "    STRONGROOM_CONFIG={} cloudhsm-cli key replicate --filter attr.label=LABEL --source-cluster-id {id} \
             --all-versions --destination-cluster-id {target_id}",
            shell_quote(&path.to_string_lossy())
        ));
        Ok(())
    }
}
