//! An emulator's AWS managed keys. Each is made when a request first names its alias, `alias/aws/SERVICE`.

use serde_json::json;
use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_wire::message::PutRecord;

use super::{KeyFixture, new_key, rotation};
use crate::DAY_MS;
use crate::account::{Account, is_word};
use crate::ciphertext::KeyId;
use crate::cluster::RecordValue as _;
use crate::error::{ErrorCode, Result, bail};
use crate::events::RequestEvent;
use crate::key::Alias;
use crate::request_context::{Caller, RequestContext};

pub(super) const PREFIX: &str = "alias/aws/";
const ROTATION_DAYS: u64 = 365;

/// ListAliases shows these before their keys exist, as at AWS. Terraform finds an alias only in that list.
const LISTED_SERVICES: [&str; 17] = [
    "acm",
    "backup",
    "codecommit",
    "dynamodb",
    "ebs",
    "elasticfilesystem",
    "es",
    "glue",
    "kinesis",
    "lambda",
    "rds",
    "redshift",
    "s3",
    "secretsmanager",
    "sns",
    "sqs",
    "ssm",
];

/// The aliases that an account has without making them.
pub(super) fn predefined_aliases(account: &Account) -> impl Iterator<Item = String> {
    LISTED_SERVICES.iter().filter(|_| account.is_emulator).map(|service| [PREFIX, service].concat())
}

/// Makes the key for an alias that has no record, if that is an AWS managed key's. Otherwise it is not found.
///
/// Unlike other writes, this one is not the request's last call. A repeated request finds the alias.
pub(crate) fn create(ctx: &RequestContext<'_>, alias: &str) -> Result<KeyId> {
    let Some(service) = alias.strip_prefix(PREFIX).filter(|it| is_word(it, 246, "/_-")) else {
        return Err(ctx.no_alias(alias));
    };
    if !ctx.account.is_emulator {
        bail!(
            ErrorCode::ResourceNotFound,
            "{} AWS managed keys exist only in an emulator (strongroom up --kms-emulator), because no AWS service \
             uses these HSMs. Create a key and an alias of your own.",
            ctx.no_alias(alias).message
        );
    }
    ctx.authorise_in_account()?;
    let input = DocumentBuilder::default()
        .text("Description", format!("The default key of the service {service}"))
        .text("Policy", policy(ctx.account))
        .with("BypassPolicyLockoutSafetyCheck", Document::Bool(true))
        .done();
    let event = RequestEvent { name: "CreateKey", input, ..RequestEvent::begin() };
    let caller = Caller::root(ctx.account);
    let as_root = RequestContext::new(ctx.attempt, ctx.account, &caller, &event);
    let (key, put) = new_key(&as_root, &KeyFixture::default())?;
    let managed = key.record.changed(|value, content| {
        (value.is_aws_managed, value.rotation_days) = (true, ROTATION_DAYS);
        content.rotate_every_ms = rotation::period_ms(value);
        content.rotate_at_ms = event.time_ms + ROTATION_DAYS * DAY_MS;
    });
    let alias = Alias::new(ctx.account, event.time_ms)
        .put(ctx.account.record_name(alias), key.record.child());
    ctx.attempt.write(vec![PutRecord { add: put.add, ..managed }, alias], Vec::new())?;
    Ok(key.id)
}

/// The account may use and read the key, and nobody may manage it. AWS allows the use only through the service.
fn policy(account: &Account) -> String {
    let actions = [
        "kms:Encrypt",
        "kms:Decrypt",
        "kms:ReEncrypt*",
        "kms:GenerateDataKey*",
        "kms:Describe*",
        "kms:Get*",
        "kms:List*",
        "kms:CreateGrant",
        "kms:RevokeGrant",
    ];
    let statement = json!({
        "Effect": "Allow",
        "Principal": { "AWS": account.principal("root") },
        "Action": actions,
        "Resource": "*",
    });
    format!("{:#}", json!({ "Version": "2012-10-17", "Statement": [statement] }))
}
