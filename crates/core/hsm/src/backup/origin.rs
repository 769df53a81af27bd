//! Finds out whether a backup is of a cluster that took appliances only. The owner asks before a server gets its key.
//!
//! Such a backup lacks the recipient that its own masking key opens (docs/spec/backup.md). Anyone who can write the file
//! can change a recipient's kind, since the header's hash covers only the description. So a backup counts as an ordinary
//! cluster's only if that recipient opens to the file's key: a former member knows old masking keys, but not that key.

use std::io::Read;

use strongroom_crypto::SecretBytes;
use strongroom_store::ClusterSecrets;

use super::format::{BackupError, BackupHeader, BackupPartReader, PartKey};
use super::recipients::{CLUSTER, MEMBERS, open_with_cluster_key};

const VERSIONS_WITHOUT_APPLIANCES: [&str; 4] = ["0.1.", "0.2.", "0.3.", "0.4."];

/// Whether a cluster that took appliances only has made this backup. It reads the header and the first part.
///
/// # Errors
/// If those are damaged or altered.
pub fn is_backup_of_appliances(
    mut file: impl Read,
    file_key: &SecretBytes,
) -> Result<bool, BackupError> {
    let BackupHeader { description, hash, recipients } = BackupHeader::read(&mut file)?;
    // This also authenticates the description.
    let secrets = BackupPartReader::new(file, PartKey::new(file_key, hash)?).part()?;
    if VERSIONS_WITHOUT_APPLIANCES.iter().any(|it| description.version.starts_with(it)) {
        return Ok(false);
    }
    if recipients.iter().any(|it| it.kind == MEMBERS) {
        return Ok(true);
    }
    let secrets = ClusterSecrets::from_bytes(secrets.as_bytes())
        .map_err(|_| BackupError::Damaged("its secrets are malformed"))?;
    let own = recipients.iter().filter(|it| it.kind == CLUSTER);
    let mut keys = own.filter_map(|it| open_with_cluster_key(&secrets, it, &hash));
    if keys.any(|key| key.ct_eq(file_key.as_bytes())) {
        Ok(false)
    } else {
        Err(BackupError::Damaged("its header was altered"))
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::super::format::{self, BackupDescription, BackupRecipient};
    use super::super::recipients::for_cluster;
    use super::*;

    /// Inspects a backup whose recipients `alter` has changed. It gets the cluster's secrets and the header's hash too.
    fn inspect(
        version: &str,
        is_of_appliances: bool,
        alter: impl FnOnce(&mut Vec<BackupRecipient>, &ClusterSecrets, &[u8; 32]),
    ) -> Result<bool, String> {
        let (secrets, key) = (ClusterSecrets::generate().unwrap(), SecretBytes::copied(&[7; 32]));
        let version = version.to_owned();
        let description = BackupDescription { level: format::LEVEL, version, ..Default::default() };
        let description = description.encode_to_vec();
        let hash = format::hash(&description);
        let mut recipients = vec![for_cluster(&secrets, is_of_appliances, &hash, &key).unwrap()];
        alter(&mut recipients, &secrets, &hash);
        let part = secrets.apart().unwrap().to_bytes();
        let part = PartKey::new(&key, hash).unwrap().seal(part.as_bytes(), false);
        let file = [BackupHeader::encode(&description, recipients), part].concat();
        is_backup_of_appliances(&file[..], &key).map_err(|it| it.to_string())
    }

    #[test]
    fn recipient_tells_the_origin() {
        assert_eq!(inspect("0.5.0", true, |_, _, _| {}), Ok(true));
        assert_eq!(inspect("0.5.0", false, |_, _, _| {}), Ok(false));
        assert_eq!(inspect("0.4.0", false, |recipients, _, _| recipients.clear()), Ok(false));
    }

    #[test]
    fn altered_recipients_do_not_pass_as_an_ordinary_backup() {
        let removed = inspect("0.5.0", true, |recipients, _, _| recipients.clear());
        let renamed = inspect("0.5.0", true, |recipients, _, _| recipients[0].kind = CLUSTER);
        let by_former_member = inspect("0.5.0", true, |recipients, secrets, hash| {
            let guess = SecretBytes::copied(&[8; 32]);
            *recipients = vec![for_cluster(secrets, false, hash, &guess).unwrap()];
        });
        for result in [removed, renamed, by_former_member] {
            assert!(result.unwrap_err().contains("its header was altered"));
        }
    }
}
