//! The account, which is one crypto user, and what its owner does with that user's password.

use std::borrow::Cow;
use std::sync::atomic::{AtomicU64, Ordering};

use prost::Message;
use strongroom_aws::document::DocumentBuilder;
use strongroom_aws::error::shown;
use strongroom_aws::partition;
use strongroom_aws::sigv4::SecretAccessKey;
use strongroom_wire::message::RecordContent;
use zeroize::Zeroizing;

use crate::cluster::{Attempt, Cluster, RecordFilter, RecordSource, RecordValue};
use crate::credential::{self, AccessKey, ListenerKind, NewAccessKey, UserRights};
use crate::error::{self, ApiError, Error, bail};
use crate::events::RequestEvent;
use crate::key::Alias;
use crate::operations::KeyFixture;
use crate::request_context::{Caller, RequestContext};
use crate::stored_keys::{PolicyFinding, review_policies};
use crate::{operations, policy, xks};

const ACCOUNT: &str = "account";
/// The start of the names of an emulator's regional records.
const REGIONS: &str = "region/";

/// The record `account`. It never changes, because users store ARNs.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Account {
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    /// An emulator gives each request a copy with the request's region.
    #[prost(string, tag = "2")]
    pub(crate) region: String,
    /// It takes any credentials, and has keys in every region.
    #[prost(bool, tag = "3")]
    pub(crate) is_emulator: bool,
}

impl RecordValue for Account {
    type Derived = ();
}

impl Account {
    pub(crate) fn read(attempt: &Attempt<'_>) -> error::Result<Self> {
        let missing = || {
            ApiError::not_found("this crypto user has no KMS account: run `strongroom kms init`")
        };
        Ok(attempt.get::<Self>(ACCOUNT)?.ok_or_else(missing)?.value.clone())
    }

    /// Both the cluster and the gateway's region must say that this is an emulator. So no edited file opens a
    /// production cluster, and an emulator's backup opens no servers.
    pub(crate) fn check_emulator(&self, is_region_emulator: bool) -> Result<(), Error> {
        let problem = match (self.is_emulator, is_region_emulator) {
            (true, false) => {
                "this KMS account is an emulator, which checks no credentials, so only the region that `up \
                 --kms-emulator` made serves it: name that with --dir, or use another crypto user"
            }
            (false, true) => {
                "this KMS account was not made as an emulator, and cannot become one: remove `kms_emulator` from the \
                 region's region.json"
            }
            _ => return Ok(()),
        };
        Err(Error(problem.to_owned()))
    }

    /// An emulator's account as seen from `region`.
    pub(crate) fn in_region(&self, region: &str) -> error::Result<Self> {
        if !is_word(region, 32, "-") || region != region.to_lowercase() {
            bail!(
                "invalid region {:?}: use lower-case letters, digits and hyphens, as in eu-central-1",
                shown(region)
            );
        }
        Ok(Self { region: region.to_owned(), ..self.clone() })
    }

    /// The account as seen from each region in which it has records.
    pub(crate) fn in_each_region(&self, attempt: &Attempt<'_>) -> error::Result<Vec<Self>> {
        if !self.is_emulator {
            return Ok(vec![self.clone()]);
        }
        let mut found: Vec<Self> = Vec::new();
        loop {
            // `~` sorts after all records of a region.
            let after = found.last().map(|it| it.record_name("~")).unwrap_or_default();
            let listing = RecordFilter { prefix: REGIONS, parent: "", after: &after };
            let next = attempt.list::<IgnoredValue>(listing, 1, |_| true)?;
            match next.first().and_then(|record| split_region(&record.name).0) {
                Some(region) if found.iter().all(|it| it.region != region) => {
                    found.push(self.in_region(region)?)
                }
                _ => return Ok(found),
            }
        }
    }

    /// The name of the record `key/…`, `alias/…` or `grant/…` in this region.
    pub(crate) fn record_name(&self, resource: &str) -> String {
        if self.is_emulator {
            [REGIONS, &self.region, "/", resource].concat()
        } else {
            resource.to_owned()
        }
    }

    /// The ARN of `key/…` or `alias/…`, or of the record of one in any region.
    pub(crate) fn arn(&self, name: &str) -> String {
        let (region, resource) = split_region(name);
        let region = region.unwrap_or(&self.region);
        ["arn:", self.partition_in(region), ":kms:", region, ":", &self.id, ":", resource].concat()
    }

    /// The ARN of `root`, `user/…` or `role/…`.
    pub(crate) fn principal(&self, name: &str) -> String {
        ["arn:", self.partition(), ":iam::", &self.id, ":", name].concat()
    }

    /// `name`, with this account's partition if it begins with `arn:aws:`.
    pub(crate) fn in_partition<'a>(&self, name: &'a str) -> Cow<'a, str> {
        policy::in_partition(name, self.partition())
    }

    pub(crate) fn partition(&self) -> &'static str {
        self.partition_in(&self.region)
    }

    fn partition_in(&self, region: &str) -> &'static str {
        if self.is_emulator { partition::name(region) } else { partition::DEFAULT }
    }

    /// The creation time of a new key, alias or grant. An emulator lists them by it, so there no two get the same.
    pub(crate) fn creation_ms(&self, now_ms: u64) -> u64 {
        static NEXT_MS: AtomicU64 = AtomicU64::new(0);
        if !self.is_emulator {
            return now_ms;
        }
        NEXT_MS.fetch_max(now_ms, Ordering::Relaxed);
        NEXT_MS.fetch_add(1, Ordering::Relaxed)
    }
}

/// The value of a record of any kind, when only its name matters.
#[derive(Clone, PartialEq, Message)]
struct IgnoredValue {}

impl RecordValue for IgnoredValue {
    type Derived = ();
}

/// The region in a record's name, if it has one, and the rest of the name.
pub(crate) fn split_region(name: &str) -> (Option<&str>, &str) {
    match name.strip_prefix(REGIONS).and_then(|rest| rest.split_once('/')) {
        Some((region, resource)) => (Some(region), resource),
        None => (None, name),
    }
}

/// A login as the account's crypto user. No key policy binds it. Each method fails with a message for that person.
pub struct AccountOwner(pub(crate) Cluster);

impl AccountOwner {
    /// Logs in.
    pub fn open(
        config: strongroom_client::Config,
        pin: Zeroizing<String>,
    ) -> Result<Self, strongroom_client::Error> {
        Cluster::open(config, pin).map(Self)
    }

    /// Makes the crypto user an account, unless it is this one already.
    pub fn init(&self, id: &str, region: &str) -> Result<(), Error> {
        if id.len() != 12 || !id.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(Error(format!("invalid account id {id:?}: expected 12 digits")));
        }
        let wanted = Account { id: id.to_owned(), ..Account::default() }.in_region(region)?;
        Ok(self.0.run(RecordSource::Fresh, |attempt| match attempt.get::<Account>(ACCOUNT)? {
            None => attempt.put(wanted.put(ACCOUNT, RecordContent::default())),
            Some(known) if known.value.id == id && known.value.region == region => Ok(()),
            Some(known) => Err(ApiError::invalid(format!(
                "this crypto user already has the KMS account {} in {}, and ARNs never change: use another crypto \
                 user",
                known.value.id, known.value.region
            ))),
        })?)
    }

    /// The account's id and region.
    pub fn identity(&self) -> Result<(String, String), Error> {
        self.run(|attempt| Account::read(attempt).map(|account| (account.id, account.region)))
    }

    /// Makes an account with an access key of full rights and a first key, in one step. An emulator gets no key.
    /// Does nothing if there is an account: what you have deleted stays deleted.
    pub fn init_with_example(
        &self,
        id: &str,
        region: &str,
        is_emulator: bool,
        access: (&str, &str),
        alias: &str,
    ) -> Result<(), Error> {
        let account = Account { id: id.to_owned(), region: region.to_owned(), is_emulator };
        let admin = AccessKey {
            user: "admin".to_owned(),
            rights: UserRights::Full.into(),
            ..AccessKey::default()
        };
        let input = DocumentBuilder::default()
            .text("Description", "A first key, made by strongroom up")
            .done();
        let caller = Caller::root(&account);
        let event = RequestEvent { name: "CreateKey", input, ..RequestEvent::begin() };
        Ok(self.0.run(RecordSource::Fresh, |attempt| {
            if attempt.get::<Account>(ACCOUNT)?.is_some() {
                return Ok(());
            }
            let name = ListenerKind::Kms.record_name(access.0);
            let mut puts = vec![
                account.put(ACCOUNT, RecordContent::default()),
                admin.with_secret(attempt, &name, &SecretAccessKey::of(access.1))?,
            ];
            if !is_emulator {
                let ctx = RequestContext::new(attempt, &account, &caller, &event);
                let (key, put) = operations::new_key(&ctx, &KeyFixture::default())?;
                let value = Alias { created_ms: event.time_ms, updated_ms: event.time_ms };
                puts.extend([put, value.put(alias, key.record.child())]);
            }
            attempt.write(puts, Vec::new())
        })?)
    }

    /// Makes an access key, and returns its id and secret. Each is random unless it is given.
    pub fn create_access_key(
        &self,
        listener_kind: ListenerKind,
        settings: &AccessKey,
        id: Option<&str>,
        secret: Option<SecretAccessKey>,
    ) -> Result<(String, SecretAccessKey), Error> {
        let random = NewAccessKey::generate(listener_kind)?;
        let (id, secret) = (id.map_or(random.id, str::to_owned), secret.unwrap_or(random.secret));
        let name = listener_kind.record_name(&id);
        self.run(|attempt| {
            check(attempt, listener_kind, settings)?;
            check_credentials(&Account::read(attempt)?, &id, &secret)?;
            if attempt.get::<AccessKey>(&name)?.is_some() {
                bail!(
                    "the access key {id} already exists: delete it first, or choose another --id"
                );
            }
            attempt.put(settings.with_secret(attempt, &name, &secret)?)
        })?;
        Ok((id, secret))
    }

    /// Replaces an access key's settings, or with `None` deletes it. Every gateway obeys that at once.
    pub fn change_access_key(
        &self,
        listener_kind: ListenerKind,
        id: &str,
        settings: Option<&AccessKey>,
    ) -> Result<(), Error> {
        self.run(|attempt| {
            let record = attempt
                .get::<AccessKey>(&listener_kind.record_name(id))?
                .filter(|_| credential::is_id(id));
            let record = record.ok_or_else(|| {
                ApiError::not_found("no access key has this id: `list` shows them")
            })?;
            let Some(settings) = settings else { return attempt.delete(&record.name) };
            check(attempt, listener_kind, settings)?;
            let sealed_secret = record.value.sealed_secret.clone();
            attempt.put(
                record.changed(|value, _| *value = AccessKey { sealed_secret, ..settings.clone() }),
            )
        })
    }

    /// The ids and settings of all access keys.
    pub fn access_keys(
        &self,
        listener_kind: ListenerKind,
    ) -> Result<Vec<(String, AccessKey)>, Error> {
        let all = self.run(|attempt| attempt.all::<AccessKey>(listener_kind.prefix()))?;
        Ok(all.into_iter().map(|record| (record.id().to_owned(), record.value)).collect())
    }

    /// Gives a key the default policy again: the way back if its policy locks everyone out.
    pub fn reset_policy(&self, key: &str) -> Result<(), Error> {
        let event = RequestEvent { name: "PutKeyPolicy", ..RequestEvent::begin() };
        self.run(|attempt| {
            let mut account = Account::read(attempt)?;
            if account.is_emulator
                && let Some(region) = key.strip_prefix("arn:").and_then(|it| it.split(':').nth(2))
            {
                account = account.in_region(region)?;
            }
            let caller = Caller::root(&account);
            let key = RequestContext::new(attempt, &account, &caller, &event).find(key)?;
            attempt.put(key.record.changed(|value, _| {
                (value.policy, value.is_policy_ignored) = (policy::default(&account), false);
            }))
        })
    }

    /// The stored policies that would be refused now, or whose meaning has changed since they were stored.
    pub fn check_policies(&self) -> Result<Vec<PolicyFinding>, Error> {
        Ok(review_policies(&self.0, &self.run(Account::read)?)?)
    }

    pub(crate) fn run<T>(
        &self,
        work: impl Fn(&Attempt<'_>) -> error::Result<T>,
    ) -> Result<T, Error> {
        Ok(self.0.run(RecordSource::Fresh, |attempt| {
            Account::read(attempt).and_then(|_| work(attempt))
        })?)
    }
}

fn check(
    attempt: &Attempt<'_>,
    listener_kind: ListenerKind,
    settings: &AccessKey,
) -> error::Result<()> {
    if listener_kind == ListenerKind::Kms && !is_word(&settings.user, 64, "+=,.@_-") {
        bail!("the user name must be 1 to 64 letters, digits and +=,.@_-");
    }
    let mut labels = settings.keys.iter().chain(&settings.disabled);
    labels.try_for_each(|label| xks::check_key(attempt, label))
}

/// One signed request lets anyone guess its secret offline, so only an emulator takes short ones.
pub(crate) fn check_credentials(
    account: &Account,
    id: &str,
    secret: &SecretAccessKey,
) -> error::Result<()> {
    let (id_min, secret_min) = if account.is_emulator { (1, 1) } else { (16, 32) };
    if id.len() < id_min || !credential::is_id(id) {
        bail!("the access key's id must be {id_min} to 128 letters, digits and _-");
    }
    let secret = secret.bytes();
    if !(secret_min..=128).contains(&secret.len()) || !secret.iter().all(u8::is_ascii_graphic) {
        bail!("the secret must be {secret_min} to 128 ASCII characters without blanks");
    }
    Ok(())
}

/// Whether a text has 1 to `max` letters, digits and characters of `also`.
pub(crate) fn is_word(text: &str, max: usize, also: &str) -> bool {
    (1..=max).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || also.contains(c))
}
