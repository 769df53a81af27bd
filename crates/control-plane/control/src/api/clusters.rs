//! The cluster operations: create, describe, modify, initialise and delete.

use std::collections::BTreeMap;

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::input::{Input, missing, no_match};
use strongroom_pki::{Certificate, calendar};

use super::page::PageRequest;
use super::{Api, CallContext, Result, output, shown};
use crate::api_error::ApiError;
use crate::backups::RETENTION_DAYS_DEFAULT;
use crate::ids;
use crate::provisioner::OwnerCertificates;
use crate::state::clusters::STATES_OF_THE_MODEL;
use crate::state::{Cluster, ClusterState, Hsm, PendingRestore, Task, TaskKind, tags};

const CLUSTER_PATTERN: &str = "cluster-[2-7a-zA-Z]{11,16}";
const SUBNET_PATTERN: &str = "subnet-[0-9a-fA-F]{8,17}";
const TYPE_PATTERN: &str = r"((p|)hsm[0-9][a-z.]*\.[a-zA-Z]+)";
const CERTIFICATE_CHARS_MAX: usize = 20_000;
const PAGE_MAX: i64 = 25;
const RETENTION_DAYS: std::ops::RangeInclusive<u32> = 7..=379;

/// A cluster of the caller's account that an input names.
pub(super) fn named(context: CallContext<'_>) -> Result<Cluster> {
    let is_id = |id: &str| ids::is_base32_id(id, "cluster-");
    of_account(context, context.input.must_match("ClusterId", CLUSTER_PATTERN, is_id)?)
}

/// A cluster of the caller's account. Another account's looks like a missing one.
pub(super) fn of_account(context: CallContext<'_>, id: &str) -> Result<Cluster> {
    let found = Cluster::find(context.state, id)?;
    found
        .filter(|cluster| cluster.account == context.account())
        .ok_or_else(|| ApiError::not_found(format!("The requested cluster {id} does not exist.")))
}

/// CreateCluster.
pub(super) fn create(context: CallContext<'_>) -> Result<Document> {
    let CallContext { api, state, call, input } = context;
    let account = context.account();
    let hsm_type = input.must_match("HsmType", TYPE_PATTERN, ids::is_hsm_type)?;
    let subnet_ids = input.texts("SubnetIds", 1..=10)?.ok_or_else(|| missing("SubnetIds"))?;
    let retention_days = retention(input)?.unwrap_or(RETENTION_DAYS_DEFAULT);
    let network = input.one_of("NetworkType", &["IPV4", "DUALSTACK"])?;
    let mode = input.one_of("Mode", &["FIPS", "NON_FIPS"])?;
    let tags = input.tags("TagList")?.unwrap_or_default();
    let arn = r"^(arn:aws(-us-gov)?:cloudhsm:…:backup/)?backup-[2-7a-zA-Z]{11,16}";
    let backup = input.matching("SourceBackupId", arn, |id| ids::backup_id(id).is_some())?;

    let backup = backup.map(|named| super::backups::to_restore(context, named));
    let backup = backup.transpose()?;
    let known = api.file.hsm_type(hsm_type).filter(|known| known.creatable).ok_or_else(|| {
        ApiError::invalid(format!("Clusters of type {hsm_type} cannot be created in this region."))
    })?;
    let mode = match (&backup, mode) {
        // "The mode must match" that of the cluster that was backed up.
        (Some(backup), Some(asked)) if asked != backup.mode => bail!(
            "The backup {} has mode {}, so it cannot be restored in mode {asked}.",
            backup.id,
            backup.mode
        ),
        (Some(backup), _) => Some(backup.mode.as_str()),
        (None, mode) => mode,
    };
    let mode = match mode {
        None => known.modes[0].name(),
        Some(asked) if known.modes.iter().any(|mode| mode.name() == asked) => asked,
        Some(asked) => {
            bail!("Clusters of type {hsm_type} cannot have mode {asked} in this region.")
        }
    };
    let dual_stack = network == Some("DUALSTACK");
    let (vpc_id, subnets) = placed(api, account, &subnet_ids, dual_stack)?;
    let clusters = Cluster::all(state, Some(account))?.len();
    if clusters >= api.file.quotas.clusters {
        bail!("The account has reached its quota of clusters in this region: it has {clusters}.");
    }

    let cluster = Cluster {
        id: ids::new_base32("cluster-")?,
        account: account.to_owned(),
        state: ClusterState::CreateInProgress,
        hsm_type: hsm_type.to_owned(),
        dual_stack,
        mode: mode.to_owned(),
        retention_days,
        vpc_id,
        security_group: ids::new_hex("sg-")?,
        created_ms: call.now_ms,
        is_managed: true,
        cluster_certificate: backup.as_ref().map(|backup| backup.cluster_certificate.clone()),
        trust_anchor: backup.as_ref().map(|backup| backup.trust_anchor.clone()),
        subnets,
        ..Cluster::default()
    };
    cluster.insert(state)?;
    if let Some(backup) = &backup {
        PendingRestore::begin(state, &cluster.id, &backup.id)?;
    }
    for (key, value) in tags {
        tags::set(state, &cluster.id, key, value)?;
    }
    Task::add(state, &cluster.id, TaskKind::CreateCluster, None, None)?;
    reply(context, &cluster)
}

/// The VPC of subnets, and the subnet of each zone.
fn placed(
    api: &Api,
    account: &str,
    subnet_ids: &[&str],
    dual_stack: bool,
) -> Result<(String, Vec<(String, String)>)> {
    let (mut vpc_id, mut is_ipv6) = (None, None);
    let mut zones = BTreeMap::new();
    for id in subnet_ids {
        if !ids::is_hex_id(id, "subnet-") {
            return Err(no_match(id, "SubnetIds", SUBNET_PATTERN));
        }
        let (vpc, subnet) = api
            .file
            .subnet(account, id)
            .ok_or_else(|| ApiError::invalid(format!("The subnet {id} does not exist.")))?;
        if *is_ipv6.get_or_insert(subnet.addresses.is_ipv6()) != subnet.addresses.is_ipv6() {
            bail!(
                "The subnets of a cluster must all have IPv4 addresses, or all only IPv6; {id} differs."
            );
        }
        if dual_stack && subnet.addresses.is_ipv6() {
            bail!("A DUALSTACK cluster needs subnets with IPv4 addresses too; {id} has none.");
        }
        if dual_stack && subnet.addresses_v6.is_none() {
            bail!("A DUALSTACK cluster needs subnets with IPv6 addresses; {id} has none.");
        }
        if vpc_id.get_or_insert(&vpc.id) != &&vpc.id {
            bail!("All subnets of a cluster must be in one VPC.");
        }
        if zones.insert(subnet.zone.clone(), subnet.id.clone()).is_some() {
            bail!(
                "There can be only one subnet in each Availability Zone; {} has two.",
                subnet.zone
            );
        }
    }
    Ok((vpc_id.cloned().unwrap_or_default(), zones.into_iter().collect()))
}

fn retention(input: Input<'_>) -> Result<Option<u32>> {
    let Some(policy) = input.structure("BackupRetentionPolicy")? else { return Ok(None) };
    policy.one_of("Type", &["DAYS"])?;
    let value = policy.must_match("Value", "[0-9]+", |value| {
        (1..=3).contains(&value.len()) && value.bytes().all(|byte| byte.is_ascii_digit())
    })?;
    let days = value.parse().ok().filter(|days| RETENTION_DAYS.contains(days));
    days.map(Some)
        .ok_or_else(|| ApiError::invalid("The backup retention must be between 7 and 379 days."))
}

/// DescribeClusters.
pub(super) fn describe(context: CallContext<'_>) -> Result<Document> {
    let page = PageRequest::of(context, PAGE_MAX)?;
    let filters = context.input.filters(&["clusterIds", "vpcIds", "states"])?;
    for (field, values) in &filters {
        let unknown = values.iter().find(|value| !STATES_OF_THE_MODEL.contains(value));
        if let (&"states", Some(unknown)) = (field, unknown) {
            bail!("Invalid cluster state '{}'.", shown(unknown));
        }
    }
    let passes = |cluster: &Cluster| {
        filters.iter().all(|(field, values)| {
            let value = match *field {
                "clusterIds" => cluster.id.as_str(),
                "vpcIds" => cluster.vpc_id.as_str(),
                _ => cluster.state.name(),
            };
            values.contains(&value)
        })
    };
    let mut clusters = Cluster::all(context.state, Some(context.account()))?;
    clusters.retain(passes);
    let name = |cluster: &Cluster| format!("{:020}{}", cluster.created_ms, cluster.id);
    let out = page.cut(&mut clusters, name);
    let clusters = clusters.iter().map(|cluster| output::cluster(context, cluster));
    Ok(out.with("Clusters", Document::List(clusters.collect::<Result<_>>()?)).done())
}

/// ModifyCluster.
pub(super) fn modify(context: CallContext<'_>) -> Result<Document> {
    let mut cluster = named(context)?;
    let hsm_type = context.input.matching("HsmType", TYPE_PATTERN, ids::is_hsm_type)?;
    let retention_days = retention(context.input)?;
    if hsm_type.is_none() && retention_days.is_none() {
        bail!("Specify HsmType or BackupRetentionPolicy.");
    }
    check_not_being_deleted(&cluster)?;
    if let Some(next) = hsm_type.filter(|next| *next != cluster.hsm_type) {
        change_type(context, &mut cluster, next)?;
    }
    if let Some(days) = retention_days {
        cluster.retention_days = days;
        cluster.update(context.state)?;
    }
    reply(context, &cluster)
}

/// Changes the HSM type, and so the cluster's capacity, while its HSMs keep serving.
fn change_type(context: CallContext<'_>, cluster: &mut Cluster, next: &str) -> Result<()> {
    let CallContext { api, state, call, .. } = context;
    if !cluster.is_managed || cluster.state != ClusterState::Active {
        bail!(
            "Cannot change the HSM type of {}, which is {}: the cluster must be ACTIVE and not managed by \
             `strongroom up`.",
            cluster.id,
            cluster.state.name()
        );
    }
    let before = |(before, until_ms): &(String, u64)| before == next && call.now_ms < *until_ms;
    let rolls_back = cluster.rollback.as_ref().is_some_and(before);
    let known = api.file.hsm_type(next).filter(|known| known.creatable || rolls_back);
    let fits = known.is_some_and(|known| known.modes.iter().any(|it| it.name() == cluster.mode));
    if !fits {
        bail!(
            "A cluster of type {} in mode {} cannot be changed to {next} in this region.",
            cluster.hsm_type,
            cluster.mode
        );
    }
    if api.store.is_some() {
        super::backups::schedule(state, cluster, call.now_ms)?;
    }
    cluster.next_type = Some(next.to_owned());
    cluster.state = match rolls_back {
        true => ClusterState::RollbackInProgress,
        false => ClusterState::ModifyInProgress,
    };
    cluster.update(state)?;
    Ok(Task::add(state, &cluster.id, TaskKind::ChangeType, None, None)?)
}

/// DeleteCluster.
pub(super) fn delete(context: CallContext<'_>) -> Result<Document> {
    let mut cluster = named(context)?;
    check_not_being_deleted(&cluster)?;
    if !cluster.is_managed {
        bail!(
            "`strongroom up` manages this cluster. To delete it, run `strongroom down` and remove its directory."
        );
    }
    if !Hsm::of_cluster(context.state, &cluster.id)?.is_empty() {
        bail!("The cluster {} has HSMs. Delete them before you delete the cluster.", cluster.id);
    }
    cluster.state = ClusterState::DeleteInProgress;
    cluster.message = Some("The cluster is being deleted.".to_owned());
    cluster.update(context.state)?;
    Task::add(context.state, &cluster.id, TaskKind::DeleteCluster, None, None)?;
    reply(context, &cluster)
}

/// InitializeCluster.
pub(super) fn initialise(context: CallContext<'_>) -> Result<Document> {
    let CallContext { api, state, input, .. } = context;
    let mut cluster = named(context)?;
    let signed = &certificate(input, "SignedCert")?;
    let anchor = &certificate(input, "TrustAnchor")?;
    if cluster.state != ClusterState::Uninitialized {
        bail!(
            "The cluster {} is {}; only an UNINITIALIZED cluster can be initialized.",
            cluster.id,
            cluster.state.name()
        );
    }
    let Some(request) = &cluster.csr else {
        bail!("The cluster has no certificate signing request yet. Create an HSM in it first.");
    };
    let owner = OwnerCertificates { request, signed_certificate: signed, trust_anchor: anchor };
    api.provisioner.check_owner(&cluster.id, &owner).map_err(ApiError::invalid)?;
    let message = &*format!(
        "Cluster is initializing. State will change to INITIALIZED upon completion.{}{}",
        expiry_warning("TrustAnchor", anchor).unwrap_or_default(),
        expiry_warning("SignedCert", signed).unwrap_or_default(),
    );
    cluster.state = ClusterState::InitializeInProgress;
    cluster.message = Some(message.to_owned());
    cluster.cluster_certificate = Some(signed.to_owned());
    cluster.trust_anchor = Some(anchor.to_owned());
    cluster.update(state)?;
    Task::add(state, &cluster.id, TaskKind::Initialise, None, None)?;
    Ok(DocumentBuilder::default()
        .text("State", cluster.state.name())
        .text("StateMessage", message)
        .done())
}

/// Without `-days`, `openssl` makes certificates that last 30 days.
fn expiry_warning(name: &str, pem: &str) -> Option<String> {
    let der = strongroom_files::pem::certificate(pem.as_bytes()).ok()?;
    let when = Certificate::from_der(&der).ok()?.expiry_warning(calendar::now())?;
    Some(format!(" Warning: {name} {when}; run `strongroom renew`."))
}

/// A certificate as strict PEM, however it was saved. Any other text must match AWS's pattern, and the
/// provisioner says what is wrong with it. That includes text with a private key.
fn certificate(input: Input<'_>, name: &str) -> Result<String> {
    let strict = |text: &str| {
        let strict = strongroom_files::pem::strict_certificates(text.as_bytes()).ok();
        strict.filter(|_| !text.contains("PRIVATE KEY-----")).unwrap_or_else(|| text.to_owned())
    };
    input
        .must_match(name, r"[a-zA-Z0-9+-/=\s]*", |text| is_certificate_text(&strict(text)))
        .map(strict)
}

/// `[a-zA-Z0-9+-/=\s]*`, in which `+-/` is a range.
fn is_certificate_text(text: &str) -> bool {
    let sound = |byte: u8| {
        byte.is_ascii_alphanumeric()
            || (b'+'..=b'/').contains(&byte)
            || byte == b'='
            || byte.is_ascii_whitespace()
    };
    text.len() <= CERTIFICATE_CHARS_MAX && text.bytes().all(sound)
}

/// Refuses a cluster that is being deleted.
fn check_not_being_deleted(cluster: &Cluster) -> Result<()> {
    if cluster.state == ClusterState::DeleteInProgress {
        bail!("The cluster {} is being deleted.", cluster.id);
    }
    Ok(())
}

fn reply(context: CallContext<'_>, cluster: &Cluster) -> Result<Document> {
    let cluster = output::cluster(context, cluster)?;
    Ok(DocumentBuilder::default().with("Cluster", cluster).done())
}
