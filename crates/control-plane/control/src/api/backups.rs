//! The backup operations: describe, create, modify, delete, undelete, copy and share.

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::input::{TAGS_MAX, missing};

use super::page::PageRequest;
use super::{Api, CallContext, Result, clusters, output, resource_policy, shown};
use crate::api_error::ApiError;
use crate::ids;
use crate::state::{
    self, Backup, BackupRange, BackupState, Cluster, ClusterState, Hsm, PendingCopy,
    PendingRestore, Task, TaskKind, Transaction, tags,
};

const ID_PATTERN: &str = "backup-[2-7a-zA-Z]{11,16}";
const ARN_PATTERN: &str =
    "^(arn:aws(-(us-gov))?:cloudhsm:…:[0-9]{12}:backup/)?backup-[2-7a-zA-Z]{11,16}";
const STATES: [&str; 4] = ["CREATE_IN_PROGRESS", "READY", "DELETED", "PENDING_DELETION"];
const POLICY_CHARS_MAX: usize = 20_000;
const PAGE_MAX: i64 = 50;
/// How long a deletion can be undone.
pub(crate) const DELETION_MS: u64 = 7 * 24 * 3600 * 1000;

pub(super) fn not_found(id: &str) -> ApiError {
    ApiError::not_found(format!("The requested backup {} does not exist.", shown(id)))
}

/// A backup of the caller's account. Another account's looks like a missing one.
pub(super) fn of_account(context: CallContext<'_>, id: &str) -> Result<Backup> {
    let found = Backup::find(context.state, id)?;
    found.filter(|backup| backup.account == context.account()).ok_or_else(|| not_found(id))
}

/// The backup to restore: the caller's own, or a shared one named by its ARN.
pub(super) fn to_restore(context: CallContext<'_>, named: &str) -> Result<Backup> {
    let id = ids::backup_id(named).unwrap_or_default();
    let found = Backup::find(context.state, id)?.filter(|backup| {
        let is_own = backup.account == context.account();
        let is_named = named == id || named == arn(context.api, backup);
        let is_shared = || resource_policy::allows(backup, context.call.caller, "CreateCluster");
        is_named && (is_own || named != id && is_shared())
    });
    let backup = found.ok_or_else(|| not_found(named))?;
    ready(&backup)?;
    Ok(backup)
}

fn ready(backup: &Backup) -> Result<()> {
    if backup.state != BackupState::Ready {
        let (id, state) = (&backup.id, backup.state.name());
        bail!("The backup {id} is {state}; this operation needs a READY backup.");
    }
    Ok(())
}

fn arn(api: &Api, backup: &Backup) -> String {
    format!("arn:aws:cloudhsm:{}:{}:backup/{}", api.file.region, backup.account, backup.id)
}

/// `Backup`.
fn shape(context: CallContext<'_>, backup: &Backup) -> Result<Document> {
    let mut members = DocumentBuilder::default()
        .text("BackupId", backup.id.as_str())
        .text("BackupArn", arn(context.api, backup))
        .text("BackupState", backup.state.name())
        .text("ClusterId", backup.cluster_id.as_str())
        .with("CreateTimestamp", Document::Time(backup.created_ms));
    if let Some(source) = &backup.source {
        members = members
            .with("CopyTimestamp", Document::Time(source.copy_ms))
            .text("SourceRegion", source.region.as_str())
            .text("SourceBackup", source.backup_id.as_str())
            .text("SourceCluster", backup.cluster_id.as_str());
    }
    Ok(members
        .with("NeverExpires", Document::Bool(backup.never_expires))
        .with_if("DeleteTimestamp", backup.delete_ms.map(Document::Time))
        .with("TagList", output::tag_list(&tags::of(context.state, &backup.id)?))
        .text("HsmType", backup.hsm_type.as_str())
        .text("Mode", backup.mode.as_str())
        .done())
}

fn reply(context: CallContext<'_>, backup: &Backup) -> Result<Document> {
    Ok(DocumentBuilder::default().with("Backup", shape(context, backup)?).done())
}

/// DescribeBackups.
pub(super) fn describe(context: CallContext<'_>) -> Result<Document> {
    let CallContext { state, call, input, .. } = context;
    let page = PageRequest::of(context, PAGE_MAX)?;
    let known = ["backupIds", "sourceBackupIds", "clusterIds", "states", "neverExpires"];
    let filters = input.filters(&known)?;
    for (field, values) in &filters {
        let sound = |value: &&str| match *field {
            "states" => STATES.contains(value),
            "neverExpires" => matches!(*value, "true" | "false"),
            _ => true,
        };
        if let Some(value) = values.iter().find(|value| !sound(value)) {
            bail!("Invalid value '{}' for the filter {field}.", shown(value));
        }
    }
    let others = input.truth("Shared")?.unwrap_or(false);
    // Newest first by default.
    let ascending = input.truth("SortAscending")?.unwrap_or(false);
    let fits = |backup: &Backup| {
        let is_shared = || {
            backup.account != context.account()
                && resource_policy::allows(backup, call.caller, "DescribeBackups")
        };
        (!others || is_shared())
            && filters.iter().all(|(field, values)| passes(backup, field, values))
    };
    // The database applies the usual filters too, so that few rows are read.
    let only =
        |name: &str, prefix: &str| match filters.iter().find(|(field, _)| *field == name)?.1[..] {
            [id] if ids::is_base32_id(id, prefix) => Some(id),
            _ => None,
        };
    // A token's number rises along the list.
    let turn = |ms: u64| if ascending { ms } else { u64::MAX - ms };
    let after = page.after.as_ref().and_then(|name| name.split_at_checked(20));
    let range = BackupRange {
        account: (!others).then_some(context.account()),
        id: only("backupIds", "backup-"),
        cluster_id: only("clusterIds", "cluster-"),
        ascending,
        after: after.and_then(|(time, id)| Some((turn(time.parse().ok()?), id.to_owned()))),
        count: page.size + 1,
    };
    let name = |backup: &Backup| format!("{:020}{}", turn(backup.created_ms), backup.id);
    let mut backups = fitting(state, range, fits)?;
    let out = page.end(&mut backups, name);
    let backups = backups.iter().map(|backup| shape(context, backup));
    Ok(out.with("Backups", Document::List(backups.collect::<Result<_>>()?)).done())
}

/// Reads ever longer ranges, until as many backups fit as the first range asks for.
fn fitting(
    state: &Transaction<'_>,
    mut range: BackupRange<'_>,
    fits: impl Fn(&Backup) -> bool,
) -> Result<Vec<Backup>> {
    let (wanted, mut found) = (range.count, Vec::new());
    loop {
        let read = Backup::range(state, &range)?;
        let is_last = read.len() < range.count;
        range.after = read.last().map(|last| (last.created_ms, last.id.clone()));
        range.count *= 4;
        found.extend(read.into_iter().filter(&fits));
        if is_last || found.len() >= wanted {
            return Ok(found);
        }
    }
}

fn passes(backup: &Backup, field: &str, values: &[&str]) -> bool {
    let source = backup.source.as_ref().map_or("", |source| source.backup_id.as_str());
    let value = match field {
        "backupIds" => backup.id.as_str(),
        "sourceBackupIds" => source,
        "clusterIds" => backup.cluster_id.as_str(),
        "states" => backup.state.name(),
        _ if backup.never_expires => "true",
        _ => "false",
    };
    values.contains(&value)
}

fn named(context: CallContext<'_>) -> Result<Backup> {
    let is_id = |id: &str| ids::is_base32_id(id, "backup-");
    of_account(context, context.input.must_match("BackupId", ID_PATTERN, is_id)?)
}

/// CreateBackup: AWS has no such operation.
pub(super) fn create(context: CallContext<'_>) -> Result<Document> {
    let CallContext { api, state, call, .. } = context;
    let cluster = clusters::named(context)?;
    if api.store.is_none() {
        bail!(
            "Backups are disabled in this region. To enable them, add `backups` to the region file."
        );
    }
    if cluster.state != ClusterState::Active || Hsm::of_cluster(state, &cluster.id)?.is_empty() {
        bail!(
            "The cluster {} is {} or has no HSM; only an ACTIVE cluster with an HSM can be backed up.",
            cluster.id,
            cluster.state.name()
        );
    }
    let backup = schedule(state, &cluster, call.now_ms)?;
    reply(context, &backup)
}

/// Schedules a backup ahead of the cluster's later tasks, or returns the one already under way.
pub(crate) fn schedule(
    state: &Transaction<'_>,
    cluster: &Cluster,
    now_ms: u64,
) -> std::result::Result<Backup, crate::error::Error> {
    if !Task::exists(state, &cluster.id, TaskKind::BackUp)? {
        Task::add(state, &cluster.id, TaskKind::BackUp, None, None)?;
    }
    begin(state, cluster, now_ms)
}

/// The row of the cluster's backup that is under way; a new one if there is none.
pub(crate) fn begin(
    state: &Transaction<'_>,
    cluster: &Cluster,
    now_ms: u64,
) -> std::result::Result<Backup, crate::error::Error> {
    let mut backups = Backup::of_cluster(state, &cluster.id)?.into_iter();
    if let Some(backup) = backups.find(|backup| backup.state == BackupState::CreateInProgress) {
        return Ok(backup);
    }
    let backup = Backup {
        id: ids::new_base32("backup-")?,
        account: cluster.account.clone(),
        cluster_id: cluster.id.clone(),
        state: BackupState::CreateInProgress,
        created_ms: now_ms,
        retention_days: cluster.retention_days,
        hsm_type: cluster.hsm_type.clone(),
        mode: cluster.mode.clone(),
        ..Backup::default()
    };
    backup.put(state)?;
    Ok(backup)
}

/// CopyBackupToRegion.
pub(super) fn copy(context: CallContext<'_>) -> Result<Document> {
    let CallContext { api, state, call, input } = context;
    let pattern = r"[a-z]{2}(-(gov))?-(east|west|north|south|central){1,2}-\d";
    let region = input.must_match("DestinationRegion", pattern, ids::is_region)?;
    let given = input.tags("TagList")?;
    let backup = named(context)?;
    ready(&backup)?;
    let settings = api.file.backups.as_ref();
    let known = settings.is_some_and(|known| known.regions.iter().any(|it| it.name == region));
    if !known {
        bail!("This region cannot copy backups to {region}.");
    }
    // "If you don't specify tags, the service copies tags from the source backup to the destination."
    let tags = match given {
        Some(tags) => tags.into_iter().map(|(key, value)| (key.into(), value.into())).collect(),
        None => tags::of(state, &backup.id)?,
    };
    let (backup_id, region) = (backup.id.clone(), region.to_owned());
    PendingCopy { backup_id, region, tags, at_ms: call.now_ms }.put(state)?;
    let copied = DocumentBuilder::default()
        .with("CreateTimestamp", Document::Time(call.now_ms))
        .text("SourceRegion", api.file.region.as_str())
        .text("SourceBackup", backup.id.as_str())
        .text("SourceCluster", backup.cluster_id.as_str());
    Ok(DocumentBuilder::default().with("DestinationBackup", copied.done()).done())
}

/// DeleteBackup.
pub(super) fn delete(context: CallContext<'_>) -> Result<Document> {
    let mut backup = named(context)?;
    ready(&backup)?;
    if PendingRestore::needs(context.state, &backup.id)? {
        bail!(
            "A cluster is waiting to restore the backup {}. Create its first HSM before you delete the \
             backup, or delete the cluster.",
            backup.id
        );
    }
    backup.state = BackupState::PendingDeletion;
    backup.delete_ms = Some(context.call.now_ms + DELETION_MS);
    backup.put(context.state)?;
    reply(context, &backup)
}

/// RestoreBackup: takes a deletion back.
pub(super) fn undelete(context: CallContext<'_>) -> Result<Document> {
    let CallContext { state, call, .. } = context;
    let mut backup = named(context)?;
    if backup.state != BackupState::PendingDeletion {
        let (id, now) = (&backup.id, backup.state.name());
        bail!("The backup {id} is {now}; only a backup in PENDING_DELETION can be restored.");
    }
    // Its file may be gone already.
    if backup.delete_ms.is_some_and(|delete_ms| delete_ms <= call.now_ms) {
        return Err(not_found(&backup.id));
    }
    backup.state = BackupState::Ready;
    backup.delete_ms = None;
    // Otherwise it would be deleted again at once.
    backup.never_expires |= backup.source.is_none() && backup.is_old(state, call.now_ms)?;
    backup.put(state)?;
    reply(context, &backup)
}

/// ModifyBackupAttributes.
pub(super) fn modify(context: CallContext<'_>) -> Result<Document> {
    let never = context.input.truth("NeverExpires")?.ok_or_else(|| missing("NeverExpires"))?;
    let mut backup = named(context)?;
    backup.never_expires = never;
    backup.put(context.state)?;
    reply(context, &backup)
}

fn named_by_arn(context: CallContext<'_>) -> Result<Backup> {
    let is_arn = |arn: &str| ids::backup_id(arn).is_some();
    let named = context.input.must_match("ResourceArn", ARN_PATTERN, is_arn)?;
    let backup = of_account(context, ids::backup_id(named).unwrap_or_default())?;
    let is_it = named == backup.id || named == arn(context.api, &backup);
    if is_it { Ok(backup) } else { Err(not_found(named)) }
}

fn policy_of(api: &Api, backup: &Backup) -> DocumentBuilder {
    DocumentBuilder::default()
        .text("ResourceArn", arn(api, backup))
        .text_if("Policy", backup.policy.as_deref())
}

/// GetResourcePolicy.
pub(super) fn policy(context: CallContext<'_>) -> Result<Document> {
    let backup = named_by_arn(context)?;
    Ok(DocumentBuilder::default().text_if("Policy", backup.policy).done())
}

/// PutResourcePolicy.
pub(super) fn put_policy(context: CallContext<'_>) -> Result<Document> {
    let policy = context.input.must_text("Policy")?;
    let is_object = (1..=POLICY_CHARS_MAX).contains(&policy.chars().count())
        && strongroom_aws::json::decode(policy.as_bytes())
            .is_ok_and(|read| matches!(read, Document::Map(_)));
    if !is_object {
        bail!("The policy is not a JSON object of 1 to 20000 characters.");
    }
    let mut backup = named_by_arn(context)?;
    ready(&backup)?;
    let refused = |why| ApiError::invalid(format!("The policy is not valid: {why}."));
    resource_policy::check(policy).map_err(refused)?;
    backup.policy = Some(policy.to_owned());
    backup.put(context.state)?;
    Ok(policy_of(context.api, &backup).done())
}

/// DeleteResourcePolicy.
pub(super) fn delete_policy(context: CallContext<'_>) -> Result<Document> {
    let mut backup = named_by_arn(context)?;
    let gone = policy_of(context.api, &backup).done();
    backup.policy = None;
    backup.put(context.state)?;
    Ok(gone)
}

/// Tags of a backup that comes from another region, as far as a resource can have them.
pub(crate) fn tag(
    state: &Transaction<'_>,
    id: &str,
    tags: &[(String, String)],
) -> state::Result<()> {
    tags.iter().take(TAGS_MAX).try_for_each(|(key, value)| tags::set(state, id, key, value))
}
