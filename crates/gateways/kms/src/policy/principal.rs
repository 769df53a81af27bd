//! Checks the principals that policies and grants name. A mistyped one would silently match nobody.

use std::collections::BTreeSet;

use strongroom_aws::error::shown;

use crate::account::{Account, is_word};
use crate::cluster::Attempt;
use crate::credential::{AccessKey, ListenerKind};
use crate::error::Result;
use crate::kubernetes;

/// The ARNs of the principals that can call the gateway now.
pub(crate) struct KnownPrincipals(BTreeSet<String>);

impl KnownPrincipals {
    pub(crate) fn of(arns: impl IntoIterator<Item = String>) -> Self {
        Self(arns.into_iter().collect())
    }

    pub(crate) fn read(attempt: &Attempt<'_>, account: &Account) -> Result<Self> {
        let keys = attempt.all::<AccessKey>(ListenerKind::Kms.prefix())?;
        let users = keys.iter().map(|key| account.principal("user/") + &key.value.user);
        Ok(Self::of(users.chain([account.principal(kubernetes::ROLE)])))
    }

    /// Why an ARN names no principal. One that is well-formed may get its access key later, or belong to AWS.
    pub(crate) fn fault(&self, arn: &str) -> Option<String> {
        let name = shown(arn);
        if !is_well_formed(arn) {
            return Some(format!(
                "the principal '{name}' is not an ARN of the form arn:aws:iam::ACCOUNT:user/NAME"
            ));
        }
        if self.0.contains(arn) {
            return None;
        }
        // Our principals have no path.
        let without_path = match (arn.split_once('/'), arn.rsplit_once('/')) {
            (Some((kind, _)), Some((_, last))) => format!("{kind}/{last}"),
            _ => arn.to_owned(),
        };
        let similar = self.0.iter().find(|known| known.eq_ignore_ascii_case(&without_path))?;
        Some(format!("the principal '{name}' does not exist, but '{similar}' does"))
    }
}

pub(crate) fn is_account_id(text: &str) -> bool {
    text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_well_formed(arn: &str) -> bool {
    let ["arn", partition, service, "", account, resource] = arn.split(':').collect::<Vec<_>>()[..]
    else {
        return false;
    };
    let has_name = |path: &str| path.split('/').all(|part| is_word(part, 512, "+=,.@_-"));
    let is_principal = match (service, resource.split_once('/')) {
        // CloudFront's identities have blanks in their names.
        ("iam", Some(("user", _))) if account == "cloudfront" => return true,
        ("iam", None) => resource == "root",
        ("iam", Some(("user" | "role", path)))
        | ("sts", Some(("assumed-role" | "federated-user", path))) => has_name(path),
        _ => false,
    };
    (partition == "aws" || partition.starts_with("aws-")) && is_account_id(account) && is_principal
}
