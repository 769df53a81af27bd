//! One call of an operation: how it finds a key, and whether its caller may do this with it.

use strongroom_aws::error::shown;
use strongroom_aws::input::{Input, missing};
use strongroom_aws::partition;

use crate::account::Account;
use crate::ciphertext::{EncryptionContext, KeyId};
use crate::cluster::{Attempt, KmsProtocol, Protocol as _, RecordFilter};
use crate::credential::UserRights;
use crate::error::{ApiError, DRY_RUN, ErrorCode, INVALID_ARN, INVALID_KEY_USAGE, Result, bail};
use crate::events::RequestEvent;
use crate::grant::Grant;
use crate::key::{ALIASES, Alias, KEYS, Key, KeyValue, shared_record_name};
use crate::operations;
use crate::policy::{AccessRequest, Policy, PolicyDecision};
use crate::spec::{Algorithm, KeySpec, KeyUsage, SYMMETRIC_DEFAULT};

/// A principal of the account.
pub(crate) struct Caller {
    pub(crate) arn: String,
    /// For temporary credentials: the ARN of the session, while `arn` is its role's.
    pub(crate) session_arn: Option<String>,
    pub(crate) rights: UserRights,
    /// For an application: the record of the only key that it can use.
    pub(crate) only_key: Option<String>,
}

impl Caller {
    pub(crate) fn new(arn: String, rights: UserRights) -> Self {
        Self { arn, session_arn: None, rights, only_key: None }
    }

    pub(crate) fn root(account: &Account) -> Self {
        Self::new(account.principal("root"), UserRights::Full)
    }

    /// The ARNs under which a grant can name it: in the account's partition, and in the default one.
    pub(crate) fn grantee_arns(
        &self,
        account: &Account,
        has_right: bool,
    ) -> impl Iterator<Item = String> {
        let own = account.partition();
        let root = has_right.then(|| account.principal("root"));
        [self.arn.clone()].into_iter().chain(self.session_arn.clone()).chain(root).flat_map(
            move |arn| {
                let in_default =
                    (own != partition::DEFAULT).then(|| arn.replacen(own, partition::DEFAULT, 1));
                [arn].into_iter().chain(in_default)
            },
        )
    }

    /// The ARN in events and messages.
    pub(crate) fn shown_arn(&self) -> &str {
        self.session_arn.as_ref().unwrap_or(&self.arn)
    }
}

#[derive(Clone, Copy)]
pub(crate) struct RequestContext<'a> {
    pub(crate) attempt: &'a Attempt<'a>,
    pub(crate) account: &'a Account,
    pub(crate) caller: &'a Caller,
    /// As policies and grants name it: the operation, but for ReEncrypt's two halves.
    pub(crate) action: &'a str,
    /// Whether the caller's own rights include the operation.
    has_right: bool,
    pub(crate) input: Input<'a>,
    pub(crate) event: &'a RequestEvent,
    /// As [`AccessRequest::parameter`]. It is never taken from the request unchecked: a caller could add any member.
    parameter: Option<(&'a str, &'a str)>,
}

impl<'a> RequestContext<'a> {
    /// The context of the operation that `event` names, with the event's input.
    pub(crate) fn new(
        attempt: &'a Attempt<'a>,
        account: &'a Account,
        caller: &'a Caller,
        event: &'a RequestEvent,
    ) -> Self {
        // An earlier attempt may have followed an alias to another key.
        event.key_records.take();
        let has_right = operations::find(event.name).is_ok_and(|row| caller.rights >= row.needs);
        let (action, input) = (event.name, Input::of(&event.input));
        Self { attempt, account, caller, action, has_right, input, event, parameter: None }
    }

    /// The same call, with the effective value of a parameter that policies can test.
    pub(crate) fn with_parameter(self, name: &'a str, value: &'a str) -> Self {
        Self { parameter: Some((name, value)), ..self }
    }

    /// The time from which a waiting period counts. The HSMs end it by their clocks, and ours may be behind.
    pub(crate) fn latest_now_ms(&self) -> u64 {
        self.now_ms().max(self.attempt.hsm_time_ms.get())
    }

    /// The same call, asking for another permission.
    pub(crate) fn as_action(self, action: &'a str) -> Self {
        Self { action, ..self }
    }

    /// The same call, in another of an emulator's regions.
    pub(crate) fn in_account(self, account: &'a Account) -> Self {
        Self { account, ..self }
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.event.time_ms
    }

    /// The key that a member names by id, ARN, alias or alias ARN. The caller is not yet authorised.
    pub(crate) fn named(&self, member: &str) -> Result<Key> {
        self.find(self.input.sized(member, 1..=2048)?.ok_or_else(|| missing(member))?)
    }

    /// The same for operations that take no alias, except in an emulator, as in LocalStack.
    pub(crate) fn named_by_id(&self, member: &str) -> Result<Key> {
        let name = self.input.must_text(member)?;
        if !self.account.is_emulator && (name.starts_with(ALIASES) || name.contains(":alias/")) {
            let code = if member == "KeyId" { INVALID_ARN } else { ErrorCode::InvalidRequest };
            bail!(
                code,
                "Key Aliases are not supported for this operation. DescribeKey gives an alias's key id."
            );
        }
        self.named(member)
    }

    /// The key of a management operation, if the caller may do that.
    pub(crate) fn managed(&self) -> Result<Key> {
        let key = self.named_by_id("KeyId")?;
        self.authorise(&key, None)?;
        Ok(key)
    }

    pub(crate) fn find(&self, name: &str) -> Result<Key> {
        let own = self.account.arn("");
        let translated = self.account.in_partition(name);
        let resource = translated.strip_prefix(&own);
        if resource.is_none() && name.starts_with("arn:") {
            return Err(ApiError::not_found(format!(
                "Invalid arn {}: this account's ARNs begin with {own}",
                shown(name)
            )));
        }
        let request_alias = Some(resource.unwrap_or(name)).filter(|it| it.starts_with(ALIASES));
        let invalid = || ApiError::not_found(format!("Invalid keyId '{}'", shown(name)));
        let with_id = |text: &str| match KeyId::parse(text) {
            Some(id) => self.read_key(id, text),
            None => {
                let id = KeyId::parse_free_form(text).filter(|_| self.account.is_emulator);
                self.read_key(id.ok_or_else(invalid)?, text)
                    .map_err(|e| if e.code == ErrorCode::ResourceNotFound { invalid() } else { e })
            }
        };
        let mut key = match (resource, request_alias) {
            (_, Some(alias)) => {
                match self.attempt.get::<Alias>(&self.account.record_name(alias))? {
                    Some(found) => with_id(Alias::key_id(&found)),
                    None => self.key(operations::aws_managed::create(self, alias)?),
                }
            }
            (Some(resource), _) => with_id(resource.strip_prefix(KEYS).ok_or_else(invalid)?),
            (None, _) => with_id(name),
        }?;
        key.request_alias = request_alias.map(str::to_owned);
        key.request_arn = (translated != name && request_alias.is_none()).then(|| name.to_owned());
        Ok(key)
    }

    /// Reads the keys of a request that was refused before it got to them, so that the audit log names them.
    pub(crate) fn find_refused_keys(&self, error: &ApiError) {
        let is_early = self.event.resources.borrow().is_empty()
            && error.code != ErrorCode::ResourceNotFound
            && KmsProtocol::refusal(error).is_some();
        // An emulator makes a key for some aliases.
        if is_early && !self.account.is_emulator {
            for member in ["KeyId", "SourceKeyId", "DestinationKeyId", "TargetKeyId", "AliasName"] {
                let _ = self.named(member);
            }
        }
    }

    pub(crate) fn key(&self, id: KeyId) -> Result<Key> {
        match self.read_key(id, &id.to_string()) {
            // It may be the hash of a free-form id.
            Err(missing)
                if self.account.is_emulator && missing.code == ErrorCode::ResourceNotFound =>
            {
                let prefix = self.account.record_name(KEYS);
                let found =
                    self.attempt.list::<KeyValue>(RecordFilter::prefix(&prefix), 1, |key| {
                        KeyId::parse_free_form(key.id()) == Some(id)
                    })?;
                self.read_key(id, found.first().ok_or(missing)?.id())
            }
            key => key,
        }
    }

    fn read_key(&self, id: KeyId, id_text: &str) -> Result<Key> {
        let name = self.account.record_name(&[KEYS, id_text].concat());
        let missing =
            || ApiError::not_found(format!("Key '{}' does not exist", self.account.arn(&name)));
        let mut key =
            Key::new(self.attempt.get(&name)?.ok_or_else(missing)?, self.account, self.now_ms())?;
        if id.is_multi_region {
            key.shared = Some(self.attempt.get(&shared_record_name(id))?.ok_or_else(missing)?);
        }
        self.event.touches(&key.arn);
        Ok(key)
    }

    pub(crate) fn no_alias(&self, name: &str) -> ApiError {
        ApiError::not_found(format!("Alias {} is not found.", self.account.arn(&shown(name))))
    }

    /// Checks an operation that no key's policy decides.
    pub(crate) fn authorise_in_account(&self) -> Result<()> {
        if self.has_right {
            Ok(())
        } else if self.caller.session_arn.is_some() {
            Err(self.denied("*", "because the role's rights do not include it"))
        } else {
            Err(self.denied("*", "because the access key's rights do not include it"))
        }
    }

    /// Checks an operation on a key. `context` is `None` if the operation has none.
    pub(crate) fn authorise(
        &self,
        key: &Key,
        context: Option<&EncryptionContext<'_>>,
    ) -> Result<()> {
        self.authorise_with(key, context, |grant| {
            context.is_none_or(|context| grant.admits(context))
        })
    }

    /// The same, where a grant that lists the action counts only if it `suffices`.
    pub(crate) fn authorise_with(
        &self,
        key: &Key,
        context: Option<&EncryptionContext<'_>>,
        suffices: impl Fn(&Grant) -> bool,
    ) -> Result<()> {
        if self.caller.only_key.as_ref().is_some_and(|it| *it != key.record.name) {
            return Err(self
                .denied(&key.arn, "because an application's access key is for its own key alone"));
        }
        match self.decide(key.policy(self.account)?, key, context)? {
            PolicyDecision::Allow => return Ok(()),
            PolicyDecision::Deny => {
                let reason = "with an explicit deny in a resource-based policy";
                return Err(self.denied(&key.arn, reason));
            }
            PolicyDecision::Silent => {}
        }
        for grantee in self.principals() {
            let fits = |grant: &Grant| {
                grant.grantee == grantee && grant.lists(self.action) && suffices(grant)
            };
            let prefix = self.account.record_name(&Grant::prefix(key.id, &grantee));
            if self.attempt.any(&prefix, fits)? {
                return Ok(());
            }
        }
        Err(self.denied(&key.arn, "because no key policy or grant allows it"))
    }

    /// The ARNs under which a grant can name the caller.
    pub(crate) fn principals(&self) -> impl Iterator<Item = String> {
        self.caller.grantee_arns(self.account, self.has_right)
    }

    /// Asks `policy` about this call on `key`.
    pub(crate) fn decide(
        &self,
        policy: &Policy,
        key: &Key,
        context: Option<&EncryptionContext<'_>>,
    ) -> Result<PolicyDecision> {
        let mut aliases = Vec::new();
        if policy.needs_aliases() {
            let prefix = &self.account.record_name(ALIASES);
            let listing = RecordFilter { prefix, parent: &key.record.name, after: "" };
            let records = self.attempt.list::<Alias>(listing, usize::MAX, |_| true)?;
            aliases.extend(records.iter().map(|alias| Alias::name(alias).to_owned()));
        }
        Ok(policy.decide(&AccessRequest {
            account: &self.account.id,
            caller: &self.caller.arn,
            session: self.caller.session_arn.as_deref(),
            has_right: self.has_right,
            action: self.action,
            resource: &key.arn,
            key: key.value(),
            context,
            request_alias: key.request_alias.as_deref(),
            aliases: &aliases,
            parameter: self.parameter,
            source_ip: Some(self.event.source.as_str()).filter(|address| !address.is_empty()),
            is_secure: !self.event.is_plain_http,
            time_ms: self.now_ms(),
        }))
    }

    /// Checks permission, state and usage for a use of a key. Returns the algorithm that `member` names.
    pub(crate) fn allow_use(
        &self,
        key: &Key,
        usage: KeyUsage,
        member: &str,
        context: Option<&EncryptionContext<'_>>,
    ) -> Result<&'static Algorithm> {
        let name = self.input.one_of(member, &usage.algorithm_names())?;
        // LocalStack needs no algorithm for an RSA key.
        let default = match key.spec {
            KeySpec::Rsa(_) if self.account.is_emulator => "RSAES_OAEP_SHA_256",
            _ => SYMMETRIC_DEFAULT,
        };
        let name = name
            .or((usage == KeyUsage::Encrypt).then_some(default))
            .ok_or_else(|| missing(member))?;
        self.with_parameter(usage.member(), name).authorise(key, context)?;
        key.check_state(&[])?;
        self.event.uses(key);
        if key.usage != usage {
            let (arn, usage, action) = (&key.arn, key.usage.name(), self.action);
            bail!(INVALID_KEY_USAGE, "{arn} key usage is {usage} which is not valid for {action}.");
        }
        key.spec.algorithms(usage).find(|algorithm| algorithm.name == name).ok_or_else(|| {
            ApiError::new(
                INVALID_KEY_USAGE,
                format!("Algorithm {name} is incompatible with key spec {}.", key.value().spec),
            )
        })
    }

    /// Ends a call that would succeed, if it is a dry run.
    pub(crate) fn stop_dry_run(&self) -> Result<()> {
        if self.input.truth("DryRun")? == Some(true) {
            bail!(DRY_RUN, "The request would have succeeded, but the DryRun option is set.");
        }
        Ok(())
    }

    pub(crate) fn denied(&self, resource: &str, reason: &str) -> ApiError {
        let (caller, action) = (self.caller.shown_arn(), self.action);
        let message = format!(
            "User: {caller} is not authorized to perform: kms:{action} on resource: {resource} {reason}"
        );
        ApiError::new(ErrorCode::AccessDenied, message)
    }
}
