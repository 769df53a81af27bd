//! KMS's operations. A new one is a row in [`OPERATIONS`] and a function.
//!
//! A function may run several times for one request (see `cluster`). It authorises its caller through [`RequestContext`], and
//! writes at most once, at its end.

mod aliases;
pub(crate) mod aws_managed;
mod encapsulation;
pub(crate) mod encryption;
mod fixture;
mod grants;
mod import;
mod keys;
mod multi_region;
mod page;
mod policies;
mod rotation;
mod signing;
mod tags;

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::error::shown;

use crate::cluster::RecordSource;
use crate::credential::UserRights::{self, Full, ReadOnly, Use};
use crate::error::{ErrorCode, INVALID_ARN, Result, UNSUPPORTED, bail, refuse};
use crate::grant;
use crate::request_context::RequestContext;
use crate::spec::KeyUsage;
pub(crate) use fixture::{KeyFixture, take_material_tag};
pub(crate) use import::WRAPPING_ALGORITHMS;
pub(crate) use keys::new_key;

const OPERATIONS: &[Operation] = &[
    row("Encrypt", Use, encryption::encrypt),
    row("Decrypt", Use, encryption::decrypt),
    row("ReEncrypt", Use, encryption::re_encrypt),
    row("GenerateDataKey", Use, |ctx| encryption::data_key(ctx, true)),
    row("GenerateDataKeyWithoutPlaintext", Use, |ctx| encryption::data_key(ctx, false)),
    row("GenerateDataKeyPair", Use, |ctx| encryption::data_key_pair(ctx, true)),
    row("GenerateDataKeyPairWithoutPlaintext", Use, |ctx| encryption::data_key_pair(ctx, false)),
    row("GenerateRandom", Use, encryption::random),
    row("DeriveSharedSecret", Use, encryption::shared_secret),
    row("Encapsulate", Use, encapsulation::encapsulate),
    row("Decapsulate", Use, encapsulation::decapsulate),
    row("Sign", Use, signing::sign),
    row("Verify", Use, signing::verify),
    row("GenerateMac", Use, signing::generate_mac),
    row("VerifyMac", Use, signing::verify_mac),
    row("CreateKey", Full, keys::create),
    row("DescribeKey", ReadOnly, keys::describe),
    row("GetPublicKey", ReadOnly, keys::public_key),
    row("GetKeyLastUsage", ReadOnly, keys::last_usage),
    row("ListKeys", ReadOnly, keys::list),
    row("UpdateKeyDescription", Full, keys::update_description),
    row("EnableKey", Full, |ctx| keys::set_disabled(ctx, false)),
    row("DisableKey", Full, |ctx| keys::set_disabled(ctx, true)),
    row("ScheduleKeyDeletion", Full, keys::schedule_deletion),
    row("CancelKeyDeletion", Full, keys::cancel_deletion),
    row("ReplicateKey", Full, multi_region::replicate),
    row("UpdatePrimaryRegion", Full, multi_region::update_primary),
    row("CreateAlias", Full, aliases::create),
    row("UpdateAlias", Full, aliases::update),
    row("DeleteAlias", Full, aliases::delete),
    row("ListAliases", ReadOnly, aliases::list),
    row("GetKeyPolicy", ReadOnly, policies::get),
    row("PutKeyPolicy", Full, policies::put),
    row("ListKeyPolicies", ReadOnly, policies::list),
    row("TagResource", Full, tags::tag),
    row("UntagResource", Full, tags::untag),
    row("ListResourceTags", ReadOnly, tags::list),
    row("GetKeyRotationStatus", ReadOnly, rotation::status),
    row("EnableKeyRotation", Full, rotation::enable),
    row("DisableKeyRotation", Full, rotation::disable),
    row("RotateKeyOnDemand", Full, rotation::on_demand),
    row("ListKeyRotations", ReadOnly, rotation::list),
    row("GetParametersForImport", Full, import::parameters),
    row("ImportKeyMaterial", Full, import::import),
    row("DeleteImportedKeyMaterial", Full, import::delete),
    row("CreateGrant", Full, grants::create),
    row("RetireGrant", Full, grants::retire),
    row("RevokeGrant", Full, grants::revoke),
    row("ListGrants", ReadOnly, grants::list),
    row("ListRetirableGrants", ReadOnly, grants::list_retirable),
];

/// AWS has these, and Strongroom does not.
const LEFT_OUT: [&str; 6] = [
    "ConnectCustomKeyStore",
    "CreateCustomKeyStore",
    "DeleteCustomKeyStore",
    "DescribeCustomKeyStores",
    "DisconnectCustomKeyStore",
    "UpdateCustomKeyStore",
];

/// Operations that no key policy decides.
const NOT_ON_KEYS: [&str; 6] = [
    "CreateKey",
    "GenerateRandom",
    "ListAliases",
    "ListKeys",
    "ListRetirableGrants",
    "RetireGrant",
];
/// Actions that are no operations.
const OTHER_ACTIONS: [&str; 3] = ["ReEncryptFrom", "ReEncryptTo", "SynchronizeMultiRegionKey"];

/// All of AWS's actions as `kms:name` in lower case, and whether a key policy decides each.
pub(crate) fn actions() -> impl Iterator<Item = (String, bool)> {
    // ReEncrypt is no action. Its two halves are.
    let names = OPERATIONS.iter().map(|row| row.name).filter(|name| *name != "ReEncrypt");
    names.chain(LEFT_OUT).chain(OTHER_ACTIONS).map(|name| {
        let is_on_key = !NOT_ON_KEYS.contains(&name) && !name.contains("CustomKeyStore");
        (format!("kms:{}", name.to_ascii_lowercase()), is_on_key)
    })
}

/// The actions that a key of this usage can be asked for, each with the least rights that include it.
pub(crate) fn actions_on_key(usage: KeyUsage) -> impl Iterator<Item = (&'static str, UserRights)> {
    let usage_of = |name: &str| match name {
        "Sign" | "Verify" => KeyUsage::Sign,
        "GenerateMac" | "VerifyMac" => KeyUsage::Mac,
        "DeriveSharedSecret" => KeyUsage::Agree,
        "Encapsulate" | "Decapsulate" => KeyUsage::Encapsulate,
        _ => KeyUsage::Encrypt,
    };
    let rows = OPERATIONS.iter().filter(|row| row.name != "ReEncrypt");
    let all =
        rows.map(|row| (row.name, row.needs)).chain([("ReEncryptFrom", Use), ("ReEncryptTo", Use)]);
    all.filter(move |(name, needs)| {
        !NOT_ON_KEYS.contains(name) && (*needs != Use || usage_of(name) == usage)
    })
}

type Handler = fn(&RequestContext<'_>) -> Result<DocumentBuilder>;

pub(crate) struct Operation {
    pub(crate) name: &'static str,
    /// The least rights that include it.
    pub(crate) needs: UserRights,
    function: Handler,
}

const fn row(name: &'static str, needs: UserRights, function: Handler) -> Operation {
    Operation { name, needs, function }
}

pub(crate) fn find(name: &str) -> Result<&'static Operation> {
    match OPERATIONS.iter().find(|row| row.name == name) {
        Some(row) => Ok(row),
        None if LEFT_OUT.contains(&name) => unsupported(name),
        None => {
            refuse(ErrorCode::UnknownOperation, format!("KMS has no operation '{}'.", shown(name)))
        }
    }
}

impl Operation {
    pub(crate) fn source(&self) -> RecordSource {
        if self.needs == Use { RecordSource::Cached } else { RecordSource::Fresh }
    }

    pub(crate) fn run(&self, ctx: &RequestContext<'_>) -> Result<Document> {
        self.check_and_run(ctx).inspect_err(|error| ctx.find_refused_keys(error))
    }

    fn check_and_run(&self, ctx: &RequestContext<'_>) -> Result<Document> {
        if let Some(member) =
            ["Recipient", "CustomKeyStoreId", "XksKeyId"].into_iter().find(|it| ctx.input.has(it))
        {
            return unsupported(member);
        }
        let tokens = ctx.input.texts("GrantTokens", 0..=10)?.unwrap_or_default();
        // DescribeKey takes tokens, but AWS's model gives it no InvalidGrantTokenException. LocalStack ignores them.
        for token in
            tokens.into_iter().filter(|_| self.name != "DescribeKey" && !ctx.account.is_emulator)
        {
            grant::open_token(token)?;
        }
        // Cryptographic operations have no InvalidArnException: they don't find such a key.
        let is_cut = |name: &&str| name.starts_with("arn:") && name.split(':').count() < 6;
        if let Some(arn) = ctx.input.text("KeyId")?.filter(|name| self.needs != Use && is_cut(name))
        {
            bail!(
                INVALID_ARN,
                "Invalid arn {}: expected arn:aws:kms:REGION:ACCOUNT:key/ID.",
                shown(arn)
            );
        }
        fixture::check_material_tag(ctx)?;
        let output = (self.function)(ctx)?;
        if self.needs == Use {
            // Only the use itself shows whether a ciphertext or a signature is good.
            ctx.stop_dry_run()?;
        }
        Ok(output.done())
    }
}

fn unsupported<T>(what: &str) -> Result<T> {
    refuse(UNSUPPORTED, format!("Strongroom does not support {what}."))
}

/// The output of an operation that has none.
fn nothing((): ()) -> DocumentBuilder {
    DocumentBuilder::default()
}

/// A time, unless it is 0.
fn time(ms: u64) -> Option<Document> {
    (ms != 0).then_some(Document::Time(ms))
}
