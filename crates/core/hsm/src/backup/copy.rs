//! Gives a restored cluster secrets and an identity of its own. The original's secrets never reach the copy's disk.

use strongroom_engine::password_verifier;
use strongroom_store::ClusterSecrets;
use strongroom_vault::limits::CLUSTER_ID_CHARS_MAX;
use strongroom_vault::{CopyChanges, GatewayUserReset, State};
use strongroom_wire::backup::{CopiedGatewayUser, CopyOptions};
use strongroom_wire::supervision::{BACKUP_FILE_KEY_INFO, GATEWAY_PASSWORD_INFO};

use super::format::BackupError;
use super::restore::read_secrets;
use crate::hsm::Hsm;

/// The secrets of a copy of this backup, and its changes to the state.
pub(super) fn prepare(
    hsm: &Hsm,
    (original, state): (&ClusterSecrets, &State),
    options: CopyOptions,
) -> Result<(ClusterSecrets, CopyChanges), BackupError> {
    let CopyOptions { cluster_id, gateway_users, masking_backup, masking_backup_key } = options;
    let is_valid = (1..=CLUSTER_ID_CHARS_MAX).contains(&cluster_id.len())
        && cluster_id.bytes().all(|byte| byte.is_ascii_graphic());
    if !is_valid || cluster_id == state.cluster_id() {
        return Err(BackupError::Part("a copy needs a valid cluster id of its own"));
    }
    let unseal = |info, sealed: &[u8]| {
        hsm.open_sealed(info, sealed)
            .ok_or(BackupError::Part("a secret of the copy was sealed to another HSM"))
    };
    let mut secrets = if masking_backup.is_empty() {
        ClusterSecrets::generate()?
    } else {
        let key = unseal(BACKUP_FILE_KEY_INFO, &masking_backup_key)?;
        let (target, _) = read_secrets(masking_backup.as_slice(), &key)?;
        if target.masking_domain != original.masking_domain {
            return Err(BackupError::Part(
                "a copy can replicate keys only to the cluster that its backup comes from",
            ));
        }
        target.sharing_masking_key()?
    };
    secrets.fips_mode = original.fips_mode;
    let reset = |CopiedGatewayUser { name, sealed_password, record_prefixes }| {
        let password = unseal(GATEWAY_PASSWORD_INFO, &sealed_password)?;
        let verifier = password_verifier(password.as_bytes(), original.fips_mode)
            .ok_or(BackupError::Part("hashing a gateway's password failed"))?;
        Ok(GatewayUserReset { name, verifier, record_prefixes })
    };
    let gateway_users = gateway_users.into_iter().map(reset).collect::<Result<_, BackupError>>()?;
    let changes = CopyChanges { cluster_id, masking_domain: secrets.masking_domain, gateway_users };
    Ok((secrets, changes))
}
