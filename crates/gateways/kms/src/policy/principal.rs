//! Checks the principals that policies and grants name. A mistyped one would silently match nobody.

use std::collections::BTreeSet;

use strongroom_aws::error::shown;

use crate::account::{Account, is_word};
use crate::cluster::Attempt;
use crate::credential::{AccessKey, ListenerKind};
use crate::error::Result;
use crate::kubernetes;
use crate::role::{ROLES, read_bindings};

/// The ARNs of the principals that can call the gateway now.
pub(crate) struct KnownPrincipals(BTreeSet<String>);

impl KnownPrincipals {
    pub(crate) fn of(arns: impl IntoIterator<Item = String>) -> Self {
        Self(arns.into_iter().collect())
    }

    pub(crate) fn read(attempt: &Attempt<'_>, account: &Account) -> Result<Self> {
        let keys = attempt.all::<AccessKey>(ListenerKind::Kms.prefix())?;
        let users = keys.iter().map(|key| account.principal("user/") + &key.value.user);
        let bindings = if account.is_emulator { Vec::new() } else { read_bindings(attempt)? };
        let roles = bindings.iter().map(|binding| account.principal(ROLES) + &binding.kms_role);
        Ok(Self::of(users.chain(roles).chain([account.principal(kubernetes::ROLE)])))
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
        if let Some(role) = role_of_session(arn) {
            if self.0.contains(&role) && arn.matches('/').count() != 2 {
                return Some(format!(
                    "the principal '{name}' names no session: for all sessions, use '{role}'"
                ));
            }
            return self.fault(&role);
        }
        // Our principals have no path.
        let without_path = match (arn.split_once('/'), arn.rsplit_once('/')) {
            (Some((kind, _)), Some((_, last))) => format!("{kind}/{last}"),
            _ => arn.to_owned(),
        };
        let similar = self.0.iter().find(|known| known.eq_ignore_ascii_case(&without_path))?;
        Some(format!("the principal '{name}' does not exist, but '{similar}' does"))
    }

    /// The same for a value of `aws:PrincipalArn`, which is never a session's ARN.
    pub(crate) fn condition_fault(&self, arn: &str) -> Option<String> {
        match role_of_session(arn).filter(|role| self.0.contains(role)) {
            Some(role) => {
                Some(format!("'{}' is a session, but the value is its role, '{role}'", shown(arn)))
            }
            None => self.fault(arn),
        }
    }
}

pub(crate) fn role_of_session(arn: &str) -> Option<String> {
    let (account, path) = arn.strip_prefix("arn:aws:sts::")?.split_once(":assumed-role/")?;
    Some(format!("arn:aws:iam::{account}:{ROLES}{}", path.split('/').next()?))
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
