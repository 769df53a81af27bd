//! Resource policies: with which accounts a backup is shared.
//!
//! IAM's language as far as a backup needs it: who (an account, or a user of one) may do what. A policy with conditions
//! is refused, because ignoring them would share too much.

use serde_json::Value;

use super::Caller;
use crate::ids::is_account;
use crate::state::Backup;

/// The actions that can be shared.
const ACTIONS: [&str; 2] = ["CreateCluster", "DescribeBackups"];
const MEMBERS: [&str; 5] = ["Sid", "Effect", "Principal", "Action", "Resource"];

/// Whether a policy is one that [`allows`] understands in full.
///
/// # Errors
/// The reason for the refusal.
pub(super) fn check(policy: &str) -> Result<(), &'static str> {
    let policy = strongroom_files::json::value(policy.as_bytes()).map_err(|_| "it is not JSON")?;
    let policy = policy.as_object().ok_or("it is not a JSON object")?;
    if policy.keys().any(|key| !["Version", "Id", "Statement"].contains(&key.as_str())) {
        return Err("only the members Version, Id and Statement are supported");
    }
    let statements = one_or_more(policy.get("Statement").ok_or("it has no Statement")?);
    if statements.is_empty() {
        return Err("it has no Statement");
    }
    statements.into_iter().try_for_each(check_statement)
}

fn check_statement(statement: &Value) -> Result<(), &'static str> {
    let statement = statement.as_object().ok_or("a Statement is not an object")?;
    if statement.keys().any(|key| !MEMBERS.contains(&key.as_str())) {
        return Err(
            "a Statement may have only the members Sid, Effect, Principal, Action and Resource",
        );
    }
    if !matches!(statement.get("Effect").and_then(Value::as_str), Some("Allow" | "Deny")) {
        return Err("Effect must be Allow or Deny");
    }
    let actions = one_or_more(statement.get("Action").ok_or("a Statement has no Action")?);
    let known = |action: &&Value| action.as_str().is_some_and(|action| action_of(action).is_some());
    if actions.is_empty() || !actions.iter().all(known) {
        return Err("Action must be cloudhsm:CreateCluster or cloudhsm:DescribeBackups");
    }
    let principals = principals(statement.get("Principal").ok_or("a Statement has no Principal")?);
    if principals.is_empty() || !principals.iter().all(|principal| is_principal(principal)) {
        return Err("Principal must be an AWS account or a user in one");
    }
    Ok(())
}

fn action_of(action: &str) -> Option<&'static str> {
    let name = action.strip_prefix("cloudhsm:")?;
    ACTIONS.into_iter().find(|known| *known == name)
}

/// `111122223333`, `arn:aws:iam::111122223333:root` or `…:user/NAME`.
fn is_principal(text: &str) -> bool {
    let arn = text.strip_prefix("arn:aws:iam::").and_then(|rest| rest.split_once(':'));
    is_account(text)
        || arn.is_some_and(|(account, who)| {
            is_account(account) && (who == "root" || who.len() > 5 && who.starts_with("user/"))
        })
}

fn one_or_more(value: &Value) -> Vec<&Value> {
    match value {
        Value::Array(values) => values.iter().collect(),
        one => vec![one],
    }
}

fn principals(value: &Value) -> Vec<&str> {
    let named = value.as_object().filter(|principal| principal.len() == 1);
    let named = named.and_then(|principal| principal.get("AWS"));
    let named = named.map(one_or_more).unwrap_or_default();
    named.into_iter().map(Value::as_str).collect::<Option<_>>().unwrap_or_default()
}

/// Whether a backup's policy lets somebody of another account do something with it.
pub(super) fn allows(backup: &Backup, caller: &Caller, action: &str) -> bool {
    let policy = backup.policy.as_deref().filter(|policy| check(policy).is_ok());
    let Some(policy) =
        policy.and_then(|policy| strongroom_files::json::value(policy.as_bytes()).ok())
    else {
        return false;
    };
    let is_caller = |principal: &&str| {
        let account = &caller.account;
        **principal == **account
            || **principal == format!("arn:aws:iam::{account}:root")
            || **principal == format!("arn:aws:iam::{account}:user/{}", caller.user)
    };
    let applies = |statement: &&Value| {
        let actions = one_or_more(&statement["Action"]);
        let names = actions.iter().filter_map(|action| action_of(action.as_str()?));
        names.into_iter().any(|name| name == action)
            && principals(&statement["Principal"]).iter().any(is_caller)
    };
    let statements = one_or_more(&policy["Statement"]);
    let effects: Vec<_> = statements.into_iter().filter(applies).map(|it| &it["Effect"]).collect();
    !effects.is_empty() && effects.iter().all(|effect| **effect == "Allow")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::region_file::AccessPolicy;
    use crate::state::BackupState;

    fn backup(policy: String) -> Backup {
        Backup {
            id: "backup-abcdefghijk".to_owned(),
            account: "111122223333".to_owned(),
            cluster_id: "cluster-abcdefghijk".to_owned(),
            state: BackupState::Ready,
            created_ms: 0,
            never_expires: false,
            retention_days: 90,
            hsm_type: "hsm2m.medium".to_owned(),
            mode: "NON_FIPS".to_owned(),
            cluster_certificate: String::new(),
            trust_anchor: String::new(),
            delete_ms: None,
            source: None,
            policy: Some(policy),
        }
    }

    fn may(principal: &str, action: &str, more: &str) -> bool {
        let policy = format!(
            r#"{{"Version":"2012-10-17","Statement":[{{"Effect":"Allow","Principal":{{"AWS":{principal}}},
               "Action":["cloudhsm:{action}"],"Resource":"*"}}{more}]}}"#
        );
        let caller = Caller {
            account: "444455556666".to_owned(),
            access_key: String::new(),
            user: "bob".to_owned(),
            policy: AccessPolicy::Full,
        };
        check(&policy).is_ok() && allows(&backup(policy), &caller, "CreateCluster")
    }

    #[test]
    fn a_policy_shares_with_whom_it_names_and_what_it_names() {
        for principal in [
            r#""444455556666""#,
            r#"["777788889999","arn:aws:iam::444455556666:root"]"#,
            r#""arn:aws:iam::444455556666:user/bob""#,
        ] {
            assert!(may(principal, "CreateCluster", ""), "{principal}");
            assert!(!may(principal, "DescribeBackups", ""), "{principal}");
        }
        assert!(!may(r#""777788889999""#, "CreateCluster", ""));
        assert!(!may(r#""arn:aws:iam::444455556666:user/alice""#, "CreateCluster", ""));
        let denied = r#",{"Effect":"Deny","Principal":{"AWS":"444455556666"},
                         "Action":"cloudhsm:CreateCluster"}"#;
        assert!(!may(r#""444455556666""#, "CreateCluster", denied));
    }

    #[test]
    fn what_would_count_for_less_than_it_says_is_refused() {
        let statement = |more: &str| {
            format!(
                r#"{{"Statement":{{"Effect":"Allow","Principal":{{"AWS":"444455556666"}},
                   "Action":"cloudhsm:CreateCluster"{more}}}}}"#
            )
        };
        assert_eq!(check(&statement("")), Ok(()));
        let condition = r#","Condition":{"Bool":{"aws:MultiFactorAuthPresent":"true"}}"#;
        for wrong in [
            statement(condition),
            statement("").replace("Allow", "Perhaps"),
            statement("").replace("CreateCluster", "*"),
            statement("").replace("444455556666", "*"),
            statement("").replace(r#"{"AWS":"444455556666"}"#, r#""*""#),
            statement("").replace("AWS", "Service"),
            r#"{"Statement":[]}"#.to_owned(),
            r#"{"Version":"2012-10-17"}"#.to_owned(),
            "[]".to_owned(),
            "{".to_owned(),
        ] {
            assert!(check(&wrong).is_err(), "{wrong}");
        }
    }
}
