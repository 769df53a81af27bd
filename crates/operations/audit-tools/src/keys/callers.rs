//! Who may use a KMS key or a KMIP object, from the gateways' records in an inventory or in the cluster.

use std::collections::BTreeMap;

use prost::Message as _;
use strongroom_audit::inventory::AccessRecord;
use strongroom_client::pkcs11::CKR_ARGUMENTS_BAD;
use strongroom_client::{Call as _, Client, UnexpectedReply};
use strongroom_kmip::ClientInfo;
use strongroom_kms::AccountRecords;
pub use strongroom_kms::{KeyUser, LiveBinding};
use strongroom_pki::calendar;
use strongroom_provisioner::{Result, bail};
use strongroom_vault::user_records::key_id;
use strongroom_wire::message::ReadAccessRecords;

/// The callers of one KMS key or KMIP object, or why they are unknown.
pub type KeyCallers = std::result::Result<Vec<KeyUser>, String>;

/// The callers of each key among `records`, with the position of its record. `now` is in seconds since 1970.
#[must_use]
pub fn of_records(
    records: &[&AccessRecord],
    bindings: &[LiveBinding],
    now: u64,
) -> Vec<(usize, KeyCallers)> {
    let mut by_owner: BTreeMap<&str, BTreeMap<_, _>> = BTreeMap::new();
    for record in records {
        by_owner.entry(&record.owner).or_default().insert(&*record.name, record.value.as_deref());
    }
    let mut gateways = BTreeMap::from_iter(by_owner.iter().map(|(owner, values)| {
        let account = AccountRecords::new(owner, values, bindings).map_err(|e| e.to_string());
        (*owner, (account, kmip_groups(values, now)))
    }));
    let keys = records.iter().enumerate().filter(|(_, it)| key_id(&it.name).is_some());
    let callers = keys.filter_map(|(position, AccessRecord { owner, name, .. })| {
        let (account, groups) = gateways.get_mut(&**owner)?;
        let callers =
            match (name.strip_prefix("object/").and_then(|it| it.split_once('/')), account) {
                (Some((group, _)), _) => (groups.as_ref().map_err(Clone::clone))
                    .map(|groups| groups.get(group).cloned().unwrap_or_default()),
                (None, Ok(account)) => account.key_users(name).map_err(|e| e.to_string()),
                (None, Err(problem)) => Err(problem.clone()),
            };
        Some((position, callers))
    });
    callers.collect()
}

/// The clients with a valid certificate, by group. Each may use and change all of its group's objects.
fn kmip_groups(
    values: &BTreeMap<&str, Option<&[u8]>>,
    now: u64,
) -> std::result::Result<BTreeMap<String, Vec<KeyUser>>, String> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (name, value) in values.range("client/"..).take_while(|(it, _)| it.starts_with("client/")) {
        let client = value.and_then(|it| ClientInfo::decode(it).ok());
        let client = client.ok_or_else(|| format!("a newer gateway wrote the record {name}"))?;
        let uses = if client.may_fetch { "all" } else { "all but fetching the key" };
        let (uses, changes) = (vec![uses.to_owned()], vec!["all".to_owned()]);
        if client.expires >= now {
            let user = KeyUser { principal: client.name, uses, changes };
            groups.entry(client.group).or_default().push(user);
        }
    }
    Ok(groups)
}

/// The present callers of the key that has this part; `None` if it is no KMS key or KMIP object.
///
/// # Errors
/// If the cluster refuses, or does not answer.
pub fn in_cluster(client: &Client, handle: u64) -> Result<Option<KeyCallers>> {
    let mut records: Vec<AccessRecord> = Vec::new();
    loop {
        let after = records.last().map(|it| it.name.clone()).unwrap_or_default();
        let page = match client.session(0).read_access_records(ReadAccessRecords { handle, after })
        {
            Err(error) if error.ckr() == CKR_ARGUMENTS_BAD => {
                bail!("an HSM before version 0.6.0 does not show them")
            }
            page => page?.records,
        };
        if page.is_empty() {
            break;
        }
        for record in page {
            let malformed = strongroom_client::Error::from(UnexpectedReply("ReadAccessRecords"));
            records.push(AccessRecord::decode(&*record).map_err(|_| malformed)?);
        }
    }
    if records.is_empty() {
        return Ok(None);
    }
    let bindings = client.session(0).login_trust()?.bindings.into_iter();
    let bindings =
        bindings.map(|it| LiveBinding { id: it.id, user: it.user, kms_role: it.kms_role });
    let keys = of_records(&Vec::from_iter(&records), &Vec::from_iter(bindings), calendar::now());
    let mut own =
        keys.into_iter().filter(|(position, _)| records[*position].handles.contains(&handle));
    Ok(own.next().map(|(_, callers)| callers))
}
