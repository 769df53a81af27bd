//! Has a member look for keys in a backup, for `strongroom backup find` and `rescue`.

use std::path::Path;

use strongroom_hsm::describe_backup;
use strongroom_kit::RecoveryKit;
use strongroom_kit::verification::verify_backup;
use strongroom_provisioner::admin::BackupTransfer;
use strongroom_provisioner::directory::OwnerDir;
use strongroom_provisioner::driver::connect_to_leader;
use strongroom_provisioner::operations::drill::{kit_file_key, kit_of_backup};
use strongroom_provisioner::{Error, Result, usage};
use strongroom_wire::backup::{FoundKeys, KeySearch, SearchPosition};
use strongroom_wire::cure;

use crate::OwnerSession;

/// The keys of the backup in `file` that `search` names. Without the kit, the cluster must still have the masking key of
/// that backup. If they came in parts, `next` and the parcel are the first part's.
///
/// # Errors
/// If the backup does not open, is damaged, or is not this cluster's.
pub fn search(
    owner_dir: &OwnerDir,
    kit: Option<&RecoveryKit>,
    file: &Path,
    search: &KeySearch,
) -> Result<FoundKeys> {
    let mut all = search_part(owner_dir, kit, file, search, SearchPosition::default())?;
    let mut next = all.next.clone();
    while let Some(from) = next {
        let continues_key = !from.record.is_empty();
        let part = search_part(owner_dir, kit, file, search, from)?;
        let mut keys = part.keys.into_iter();
        if let Some(last) = all.keys.last_mut().filter(|_| continues_key) {
            last.records.extend(keys.next().into_iter().flat_map(|key| key.records));
        }
        all.keys.extend(keys);
        all.is_parcel_withheld |= part.is_parcel_withheld;
        next = part.next;
    }
    Ok(all)
}

/// As many of them as fit one reply.
///
/// # Errors
/// As [`search`].
pub fn search_part(
    owner_dir: &OwnerDir,
    kit: Option<&RecoveryKit>,
    file: &Path,
    search: &KeySearch,
    from: SearchPosition,
) -> Result<FoundKeys> {
    let header = describe_backup(file).map_err(Error::file(file))?;
    let kit = kit.map(|kit| kit_of_backup(kit, &header));
    let file_key = kit.map(|kit| kit_file_key(kit, file)).transpose()?;
    let transfer = BackupTransfer {
        file_key: file_key.as_ref(),
        search: Some(KeySearch { from: Some(from), ..search.clone() }),
        ..BackupTransfer::default()
    };
    let (mut leader, _) = connect_to_leader(owner_dir, &owner_dir.description()?.hsms)?;
    let contents = leader.transfer_backup(file, &transfer)?;
    if let Some(kit) = kit {
        // Anyone can seal a file to the kit's public key.
        let former_ca = kit.predecessor().map(|it| &it.customer_ca().certificate);
        verify_backup(&contents, (&kit.customer_ca().certificate, former_ca), kit.cluster_id())?;
    }
    contents.found.ok_or_else(|| {
        usage!("this needs version 0.5.0 on all servers: run {} first", cure!(owner_dir, "upgrade"))
    })
}

/// Records for good that the cluster's keys have been on an ordinary server: see [`FoundKeys::is_parcel_withheld`].
///
/// # Errors
/// If the cluster does not take the change.
pub fn record_ordinary_server(session: &OwnerSession) -> Result {
    session.edit_ownership("record-appliances".to_owned(), |ownership| {
        ownership.appliances.iter_mut().for_each(|rules| rules.was_on_ordinary_server = true);
        Ok(())
    })
}
