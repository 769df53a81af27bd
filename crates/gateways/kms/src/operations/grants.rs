//! Making, ending and listing grants.

use std::sync::Arc;

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::input::{Input, missing};

use super::nothing;
use super::page::PageRequest;
use crate::account::{is_word, split_region};
use crate::cluster::{Record, RecordFilter, RecordValue as _};
use crate::error::{ApiError, ErrorCode, INVALID_ARN, INVALID_GRANT_ID, Result, bail, refuse};
use crate::grant::{self, ContextPairs, GRANTS, Grant, SourceConstraint};
use crate::key::Key;
use crate::policy::{KnownPrincipals, is_account_id};
use crate::request_context::RequestContext;
use crate::spec::{KeySpec, KeyUsage};

/// A request may have to look at all of them.
const PER_GRANTEE_MAX: usize = 500;
const CONSTRAINTS: [&str; 2] = ["EncryptionContextEquals", "EncryptionContextSubset"];
const SOURCE_ARN: &str = "SourceArn";

/// The two members that can name a principal: by its ARN, or as a service.
type PrincipalMembers = [&'static str; 2];
const GRANTEE: PrincipalMembers = ["GranteePrincipal", "GranteeServicePrincipal"];
const RETIRING: PrincipalMembers = ["RetiringPrincipal", "RetiringServicePrincipal"];

pub(super) fn create(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let grant = requested(ctx)?;
    let key = ctx.named_by_id("KeyId")?;
    ctx.authorise_with(&key, None, |parent| parent.covers(&grant))?;
    key.check_state(&[])?;
    check_effective(ctx, &key, &grant)?;
    let name = ctx.account.record_name(&grant.record_name(key.id)?);
    let is_new = ctx.attempt.get::<Grant>(&name)?.is_none();
    let prefix = ctx.account.record_name(&Grant::prefix(key.id, &grant.grantee));
    if is_new && ctx.attempt.all::<Grant>(&prefix)?.len() >= PER_GRANTEE_MAX {
        bail!(
            ErrorCode::ResourceLimitExceeded,
            "The grantee is at its limit of {PER_GRANTEE_MAX} grants for this key."
        );
    }
    ctx.stop_dry_run()?;
    if is_new {
        ctx.attempt.put(grant.put(&name, key.record.child()))?;
    }
    Ok(DocumentBuilder::default()
        .text("GrantToken", grant::token(split_region(&name).1)?)
        .text_if("GrantId", name.rsplit('/').next()))
}

/// Refuses a grant with a part that could never apply. An emulator, like LocalStack, refuses only an unknown operation.
fn check_effective(ctx: &RequestContext<'_>, key: &Key, grant: &Grant) -> Result<()> {
    let is_emulator = ctx.account.is_emulator;
    if let Some(operation) = grant
        .listed_operations()
        .iter()
        .find(|operation| !fits_key(key, operation).is_some_and(|fits| fits || is_emulator))
    {
        let operation = strongroom_aws::error::shown(operation);
        bail!("{operation} is not a valid grant operation for this kind of key.");
    }
    if is_emulator {
        return Ok(());
    }
    if key.spec != KeySpec::Aes && (grant.equals.is_some() || grant.subset.is_some()) {
        bail!("Encryption context constraints need a symmetric encryption key.");
    }
    let principals = KnownPrincipals::read(ctx.attempt, ctx.account)?;
    let mut named =
        [&grant.grantee, &grant.retiring].into_iter().filter(|name| name.starts_with("arn:"));
    if let Some(fault) = named.find_map(|arn| principals.fault(arn)) {
        bail!(INVALID_ARN, "The grant is invalid: {fault}.");
    }
    Ok(())
}

/// The grant decides who may retire it, not the key's policy.
pub(super) fn retire(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let (key, id) = match ctx.input.text("GrantToken")?.map(grant::open_token).transpose()? {
        Some((key, id)) => (ctx.key(key)?, id),
        None => (ctx.named_by_id("KeyId")?, ctx.input.must_text("GrantId")?.to_owned()),
    };
    let record = existing(ctx, &key, &id)?;
    let (grant, issuer) = (&record.value, ctx.account.principal("root"));
    let may = |arn: String| {
        arn == issuer || arn == grant.retiring || (arn == grant.grantee && grant.lists(ctx.action))
    };
    if ctx.caller.only_key.is_some() || !ctx.principals().any(may) {
        return Err(ctx.denied(&key.arn, "because the grant does not let this principal retire it"));
    }
    ctx.stop_dry_run()?;
    ctx.attempt.delete(&record.name).map(nothing)
}

pub(super) fn revoke(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let record = existing(ctx, &ctx.managed()?, ctx.input.must_text("GrantId")?)?;
    ctx.stop_dry_run()?;
    ctx.attempt.delete(&record.name).map(nothing)
}

pub(super) fn list(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let key = ctx.managed()?;
    let id = ctx.input.text("GrantId")?.map(checked_id).transpose()?;
    let grantee = match GRANTEE.map(|member| ctx.input.text(member)) {
        [Ok(Some(_)), Ok(Some(_))] => return Err(both(GRANTEE)),
        [arn, service] => arn?.or(service?),
    };
    let prefix = format!("{GRANTS}{}/{}", key.id, id.unwrap_or_default());
    page(ctx, &prefix, |grant| {
        grantee.is_none_or(|grantee| {
            ctx.account.in_partition(&grant.grantee) == ctx.account.in_partition(grantee)
        })
    })
}

pub(super) fn list_retirable(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    ctx.authorise_in_account()?;
    let retiring = principal(ctx, RETIRING)?.ok_or_else(|| missing(RETIRING[0]))?;
    page(ctx, GRANTS, |grant| {
        ctx.account.in_partition(&grant.retiring) == ctx.account.in_partition(&retiring)
    })
}

fn page(
    ctx: &RequestContext<'_>,
    prefix: &str,
    fits: impl Fn(&Grant) -> bool,
) -> Result<DocumentBuilder> {
    let show = |record: &Record<Grant>| {
        let grant @ Grant { grantee, retiring, name, equals, subset, source, .. } = &record.value;
        let map = |it: &ContextPairs| {
            it.pairs
                .iter()
                .fold(DocumentBuilder::default(), |all, (key, value)| all.text(key, value))
                .done()
        };
        let is_constrained = equals.is_some() || subset.is_some() || source.is_some();
        let constraints = DocumentBuilder::default()
            .with_if(CONSTRAINTS[0], equals.as_ref().map(map))
            .with_if(CONSTRAINTS[1], subset.as_ref().map(map))
            .text_if(SOURCE_ARN, source.as_ref().map(|source| &source.arn));
        DocumentBuilder::default()
            .text("KeyId", ctx.account.arn(&record.content.parent))
            .text("GrantId", record.id())
            .text("Name", name)
            .with("CreationDate", Document::Time(grant.created_ms))
            .text(GRANTEE[usize::from(grant.is_grantee_service)], grantee)
            .text_if(
                RETIRING[usize::from(grant.is_retiring_service)],
                Some(retiring).filter(|it| !it.is_empty()),
            )
            .text("IssuingAccount", ctx.account.principal("root"))
            .list("Operations", grant.listed_operations().iter().map(Document::text))
            .with_if("Constraints", is_constrained.then(|| constraints.done()))
    };
    let prefix = ctx.account.record_name(prefix);
    let listing = RecordFilter::prefix(&prefix);
    PageRequest::of_records(
        ctx,
        "Grants",
        listing,
        |record| fits(&record.value),
        |grant| grant.created_ms,
        show,
    )
}

fn requested(ctx: &RequestContext<'_>) -> Result<Grant> {
    let input = ctx.input;
    let operations = input.texts("Operations", 1..=32)?.ok_or_else(|| missing("Operations"))?;
    let constraints = input.structure("Constraints")?;
    // An ignored constraint would allow more than the caller meant.
    let is_known = |name| name == SOURCE_ARN || CONSTRAINTS.contains(&name);
    if constraints.is_some_and(|given| !given.names().all(is_known)) {
        bail!("Unknown grant constraint: expected {} or {SOURCE_ARN}.", CONSTRAINTS.join(", "));
    }
    let [equals, subset] =
        CONSTRAINTS.map(|name| constraints.map_or(Ok(None), |given| pairs(given, name)));
    let name =
        input.matching("Name", "^[a-zA-Z0-9:/_-]{1,256}$", |name| is_word(name, 256, ":/_-"))?;
    let mut operations = operations.into_iter().map(str::to_owned).collect();
    let source = constraints.map_or(Ok(None), source_arn)?.map(|arn| SourceConstraint {
        arn: arn.to_owned(),
        operations: std::mem::take(&mut operations),
    });
    let grant = Grant {
        grantee: principal(ctx, GRANTEE)?.ok_or_else(|| missing(GRANTEE[0]))?,
        retiring: principal(ctx, RETIRING)?.unwrap_or_default(),
        name: name.unwrap_or_default().to_owned(),
        operations,
        equals: equals?,
        subset: subset?,
        created_ms: ctx.account.creation_ms(ctx.now_ms()),
        source,
        is_grantee_service: input.has(GRANTEE[1]),
        is_retiring_service: input.has(RETIRING[1]),
    };
    if grant.is_grantee_service && (grant.source.is_none() || grant.retiring.is_empty()) {
        bail!(
            "GranteeServicePrincipal needs the constraint SourceArn, and a RetiringPrincipal or \
             RetiringServicePrincipal."
        );
    }
    Ok(grant)
}

fn source_arn(constraints: Input<'_>) -> Result<Option<&str>> {
    const PATTERN: &str = "^arn:aws[a-z0-9-]*:[a-z0-9-]+:[a-z0-9-]*:[0-9]{12}:.+$";
    let is_lower = |part: &str| part.bytes().all(|c| matches!(c, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    constraints.sized(SOURCE_ARN, 20..=512)?;
    constraints.matching(SOURCE_ARN, PATTERN, |arn| {
        match arn.splitn(6, ':').collect::<Vec<_>>()[..] {
            ["arn", partition, service, region, account, resource] => {
                partition.starts_with("aws")
                    && [partition, service, region].into_iter().all(is_lower)
                    && is_account_id(account)
                    && !(service.is_empty() || resource.is_empty())
            }
            _ => false,
        }
    })
}

fn pairs(constraints: Input<'_>, name: &str) -> Result<Option<ContextPairs>> {
    let Some(given) = constraints.map(name)? else { return Ok(None) };
    if given.len() > 8
        || given.iter().any(|(key, value)| key.chars().count().max(value.chars().count()) > 384)
    {
        bail!("{name} may have at most 8 pairs of up to 384 characters.");
    }
    Ok(Some(ContextPairs {
        pairs: given.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
    }))
}

/// An ARN or a service's name. As at AWS, the member for ARNs also takes the names of AWS's own services.
fn principal(ctx: &RequestContext<'_>, members: PrincipalMembers) -> Result<Option<String>> {
    const PATTERN: &str = r"^([A-Za-z0-9\-]+)\.([A-Za-z0-9\-]+)(\.[A-Za-z0-9\-]+)+$";
    let is_service = |name: &str| {
        name.len() <= 128
            && name.split('.').count() >= 3
            && name.split('.').all(|label| is_word(label, 128, "-"))
    };
    let is_principal = |name: &str| {
        ((name.starts_with("arn:") || ctx.account.is_emulator) && is_word(name, 256, "_+=,.@:/-"))
            || (name.ends_with(".amazonaws.com") && is_service(name))
    };
    match (ctx.input.text(members[0])?, ctx.input.matching(members[1], PATTERN, is_service)?) {
        (Some(_), Some(_)) => Err(both(members)),
        (Some(name), None) if !is_principal(name) => refuse(
            INVALID_ARN,
            format!("{} must be an ARN: arn:aws:iam::ACCOUNT:user/NAME.", members[0]),
        ),
        (arn, service) => Ok(arn.or(service).map(str::to_owned)),
    }
}

fn both([arn, service]: PrincipalMembers) -> ApiError {
    ApiError::invalid(format!("Specify {arn} or {service}, not both."))
}

/// `None` if no grant can have this operation.
fn fits_key(key: &Key, operation: &str) -> Option<bool> {
    Some(match operation {
        "CreateGrant" | "RetireGrant" | "DescribeKey" => true,
        "GetPublicKey" => key.spec.secret_bytes().is_none(),
        "Encrypt" | "Decrypt" | "ReEncryptFrom" | "ReEncryptTo" => key.usage == KeyUsage::Encrypt,
        "GenerateDataKey"
        | "GenerateDataKeyWithoutPlaintext"
        | "GenerateDataKeyPair"
        | "GenerateDataKeyPairWithoutPlaintext" => key.spec == KeySpec::Aes,
        "Sign" | "Verify" => key.usage == KeyUsage::Sign,
        "GenerateMac" | "VerifyMac" => key.usage == KeyUsage::Mac,
        "DeriveSharedSecret" => key.usage == KeyUsage::Agree,
        "Encapsulate" | "Decapsulate" => key.usage == KeyUsage::Encapsulate,
        _ => return None,
    })
}

fn existing(ctx: &RequestContext<'_>, key: &Key, id: &str) -> Result<Arc<Record<Grant>>> {
    let name = format!("{GRANTS}{}/{}", key.id, checked_id(id)?);
    let record = ctx.attempt.get(&ctx.account.record_name(&name))?;
    record.ok_or_else(|| ApiError::not_found(format!("Grant ID {id} not found")))
}

fn checked_id(id: &str) -> Result<&str> {
    if !grant::is_id(id) {
        bail!(INVALID_GRANT_ID, "The grant id must be 64 hexadecimal digits.");
    }
    Ok(id)
}
