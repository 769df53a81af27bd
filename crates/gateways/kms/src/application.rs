//! The KMS key and the access key of an application that an admin has added.
//!
//! An admin has no right to the account's keys. So the admin's request holds only the hash of an access key, whose
//! holder then gets a key that did not exist before, and can use no other.

use serde_json::json;
use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::input::Input;
use strongroom_wire::message::{BindingInfo, RecordContent};
use subtle::ConstantTimeEq as _;

use crate::account::{Account, check_credentials};
use crate::cluster::{Attempt, RecordSource, RecordValue};
use crate::credential::{AccessKey, ApplicationScope, ListenerKind, NewAccessKey};
use crate::error::{ALREADY_EXISTS, ErrorCode, Result, bail};
use crate::events::RequestEvent;
use crate::key::{ALIASES, Alias};
use crate::operations::{self, KeyFixture};
use crate::request_context::{Caller, RequestContext};
use crate::role::read_all_bindings;
use crate::server::Gateway;

const ALLOWED_ACTIONS: [&str; 5] =
    ["kms:Encrypt", "kms:Decrypt", "kms:ReEncrypt*", "kms:GenerateDataKey*", "kms:DescribeKey"];

const ACTIVATIONS: &str = "application/";

/// The record `application/HASH`. It outlasts the access key, so that its holder can't undo a deletion.
#[derive(Clone, PartialEq, prost::Message)]
struct Activation {
    #[prost(uint64, tag = "1")]
    time_ms: u64,
}

impl RecordValue for Activation {
    type Derived = ();
}

/// Makes the key, its alias and the access key in one write. A repeated call changes nothing.
pub(crate) fn activate(
    gateway: &Gateway,
    body: &Document,
    event: &mut RequestEvent,
) -> Result<Document> {
    let (input, account) = (Input::of(body), &gateway.account);
    let id = input.must_text("AccessKeyId")?.to_owned();
    let access = NewAccessKey { id, secret: input.must_text("SecretAccessKey")?.to_owned().into() };
    check_credentials(account, &access.id, &access.secret)?;
    if account.is_emulator {
        bail!("An emulator takes any access key, so it can't limit one to a key.");
    }
    let binding = gateway.cluster.run(RecordSource::Fresh, |attempt| {
        gateway.kms.limit_wasted_reads(attempt, event, || false)?;
        let hash = access.hash();
        let found = read_all_bindings(attempt)?
            .into_iter()
            .find(|it| it.kms_access_hash.ct_eq(&hash).into());
        let Some(binding) = found else {
            gateway.kms.count_wasted_read(event);
            bail!(
                ErrorCode::UnrecognizedClient,
                "No application of this cluster has this access key."
            );
        };
        Ok(binding)
    })?;
    let user = account.principal("user/") + &binding.user;
    (event.name, event.read_only, event.input) =
        ("CreateKey", false, key_settings(account, &binding.user, &user));
    event.principal.get_or_init(|| user);
    let key_record = gateway.cluster.run(RecordSource::Fresh, |attempt| {
        gateway.kms.count(attempt, &access.id, &access.id, event)?;
        attempt.set_caller(event.caller());
        create(attempt, account, event, (&binding, &access))
    })?;
    Ok(DocumentBuilder::default().text("KeyId", account.arn(&key_record)).done())
}

/// Returns the name of the key's record.
fn create(
    attempt: &Attempt<'_>,
    account: &Account,
    event: &RequestEvent,
    (binding, access): (&BindingInfo, &NewAccessKey),
) -> Result<String> {
    let (record, alias) =
        (ListenerKind::Kms.record_name(&access.id), [ALIASES, &binding.user].concat());
    if let Some(existing) = attempt.get::<AccessKey>(&record)? {
        match &existing.value.application {
            Some(scope)
                if (scope.binding_id, &scope.access_hash)
                    == (binding.id, &binding.kms_access_hash) =>
            {
                return Ok(scope.key_record.clone());
            }
            _ => bail!(ALREADY_EXISTS, "Another access key has this id."),
        }
    }
    let activation = [ACTIVATIONS, &strongroom_files::hex(&binding.kms_access_hash)].concat();
    if attempt.get::<Activation>(&activation)?.is_some() {
        bail!(
            ErrorCode::AccessDenied,
            "This access key has been deleted, and can't be activated again."
        );
    }
    if attempt.get::<Alias>(&alias)?.is_some() {
        bail!(ALREADY_EXISTS, "{alias} exists, and an application gets only a new key.");
    }
    event.resources.take();
    let root = Caller::root(account);
    let (key, put) = operations::new_key(
        &RequestContext::new(attempt, account, &root, event),
        &KeyFixture::default(),
    )?;
    event.touches(&key.arn);
    let key_record = key.record.name.clone();
    let scope = ApplicationScope {
        key_record: key_record.clone(),
        binding_id: binding.id,
        access_hash: binding.kms_access_hash.clone(),
        sealed_secret: Vec::new(),
    };
    let settings =
        AccessKey { user: binding.user.clone(), application: Some(scope), ..AccessKey::default() };
    let times = Alias { created_ms: event.time_ms, updated_ms: event.time_ms };
    let puts = vec![
        put,
        Activation { time_ms: event.time_ms }.put(&activation, RecordContent::default()),
        times.put(&alias, key.record.child()),
        settings.with_secret(attempt, &record, &access.secret)?,
    ];
    attempt.write(puts, Vec::new())?;
    Ok(key_record)
}

/// CreateKey's input.
fn key_settings(account: &Account, name: &str, user: &str) -> Document {
    let statement = |principal: &str, actions: &[&str]| json!({ "Effect": "Allow", "Principal": { "AWS": principal }, "Action": actions, "Resource": "*" });
    let statements =
        [statement(&account.principal("root"), &["kms:*"]), statement(user, &ALLOWED_ACTIONS)];
    DocumentBuilder::default()
        .text("Description", format!("The key of the application {name}"))
        .text(
            "Policy",
            format!("{:#}", json!({ "Version": "2012-10-17", "Statement": statements })),
        )
        .done()
}

/// Returns the record of an application's key, unless an admin has removed the application.
pub(crate) fn admit(
    gateway: &Gateway,
    attempt: &Attempt<'_>,
    scope: &ApplicationScope,
) -> Result<String> {
    if !gateway
        .bindings
        .has(attempt, scope.binding_id, |it| it.kms_access_hash == scope.access_hash)?
    {
        bail!(
            ErrorCode::UnrecognizedClient,
            "The security token included in the request is invalid: its application has been removed."
        );
    }
    Ok(scope.key_record.clone())
}
