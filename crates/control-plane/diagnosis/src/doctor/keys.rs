//! Whether this machine's user can log in and find keys.

use std::time::Duration;

use strongroom_client::config::{Config, ServerAddress, WorkloadCredential};
use strongroom_client::pin::user_and_password;
use strongroom_client::pkcs11::{CKR_PIN_INCORRECT, CKR_PIN_LOCKED};
use strongroom_client::{Call as _, Client, Error};
use strongroom_wire::cure::Procedure;
use strongroom_wire::message::{Attribute, ClusterInfoReply, FindObjects, Role, Template};
use strongroom_wire::{advice, command};
use zeroize::Zeroizing;

use super::PROGRAM;
use crate::doctor::report::{DoctorReport, Finding, ONE_HSM};

/// A person is waiting.
const TIMEOUT: Duration = Duration::from_secs(5);
const CKA_CLASS: u64 = 0;
const CKA_LABEL: u64 = 3;
const CKA_ENCRYPT: u64 = 0x104;
const CKA_DECRYPT: u64 = 0x105;
const CKA_WRAP: u64 = 0x106;
const CKA_UNWRAP: u64 = 0x107;
const CKA_SIGN: u64 = 0x108;
const CKA_VERIFY: u64 = 0x10a;
const CKA_DERIVE: u64 = 0x10c;
const CKA_DECAPSULATE: u64 = 0x634;
const KEY_CLASSES: [u64; 2] = [3, 4];

/// Logs in as `cloudhsm-cli` does and looks for keys. Returns the HSMs that the cluster names to its clients.
pub(crate) fn check(
    config: &Config,
    request: &super::DoctorRequest<'_>,
    report: &mut DoctorReport,
) -> Vec<ServerAddress> {
    let mut config = config.clone();
    config.retry_timeout = TIMEOUT;
    let opened = Client::open(config, PROGRAM)
        .and_then(|client| Ok((client.session(0).cluster_info()?, client)));
    let (info, client) = match opened {
        Ok(opened) => opened,
        Err(error) => {
            let part = if matches!(error, Error::Start(_) | Error::Config(_)) {
                "configuration"
            } else {
                "login"
            };
            report.add(Finding::failed(
                part,
                error.to_string(),
                "fix this first: every program gets the same error",
            ));
            return Vec::new();
        }
    };
    match (&client.config().login, workload_role()) {
        (Some(credential), Some(role)) => {
            log_in_workload(&client, &info, credential, role, request.label, report)
        }
        _ => log_in(&client, &info, request, report),
    }
    let serving = info.members.iter().filter(|member| !member.witness);
    serving
        .filter_map(|member| {
            Some(ServerAddress::new(&member.address, member.port.try_into().ok()?))
        })
        .collect()
}

fn log_in(
    client: &Client,
    info: &ClusterInfoReply,
    request: &super::DoctorRequest<'_>,
    report: &mut DoctorReport,
) {
    let remedy = "set CLOUDHSM_PIN to user:password, and CLOUDHSM_ROLE to crypto-user or admin";
    let label = request.label;
    let (user, role, password) = match request.login.clone() {
        Ok(Some(login)) => login,
        Ok(None) => {
            if let Some(login) =
                client.remembered_login().filter(|it| client.resume_remembered(it).is_ok())
            {
                report
                    .add(Finding::good("login", format!("{}, by `strongroom login`", login.user)));
                return available(client, info, Some((&login.user, login.role())), label, report);
            }
            report.add(Finding::warning("login", "not tried: CLOUDHSM_PIN is not set", remedy));
            return available(client, info, None, label, report);
        }
        // The libraries need no role, so their programs still work.
        Err(why) if std::env::var_os("CLOUDHSM_ROLE").is_none() => {
            report.add(Finding::warning("login", format!("cloudhsm-cli refuses: {why}"), remedy));
            let pin = Zeroizing::new(std::env::var("CLOUDHSM_PIN").unwrap_or_default());
            let Some((user, password)) = user_and_password(pin.as_bytes()) else {
                return available(client, info, None, label, report);
            };
            (user.to_owned(), Role::CryptoUser, password.to_vec().into())
        }
        Err(why) => return report.add(Finding::failed("login", why, remedy)),
    };
    if let Err(error) = client.login(&user, role, &password) {
        let remedy = match error.ckr() {
            CKR_PIN_INCORRECT => {
                "check user, password and CLOUDHSM_ROLE; after 5 failures an admin has to set another password"
            }
            CKR_PIN_LOCKED => {
                "an admin sets another password: `cloudhsm-cli user change-password --keep-previous none`"
            }
            _ => "see the HSM's message",
        };
        return report.add(Finding::failed("login", format!("{user}: {error}"), remedy));
    }
    report.add(Finding::good("login", &user));
    available(client, info, Some((&user, role)), label, report);
    let _ = client.logout();
}

/// The role in which `cloudhsm-cli` uses a token or key. `None` for an admin, and for a role that it refuses.
fn workload_role() -> Option<Role> {
    match std::env::var("CLOUDHSM_ROLE").unwrap_or_default().to_lowercase().as_str() {
        "" => Some(Role::Unspecified),
        "crypto-user" | "crypto_user" => Some(Role::CryptoUser),
        "auditor" => Some(Role::Auditor),
        _ => None,
    }
}

fn log_in_workload(
    client: &Client,
    info: &ClusterInfoReply,
    credential: &WorkloadCredential,
    role: Role,
    label: Option<&str>,
    report: &mut DoctorReport,
) {
    match client.login_workload(role) {
        Ok(user) => {
            report.add(Finding::good("login", format!("{}, with {credential}", user.name)));
            available(client, info, Some((&user.name, user.role)), label, report);
            let _ = client.logout();
        }
        Err(error) => report.add(Finding::failed(
            "login",
            error.to_string(),
            workload_cure(credential, &error),
        )),
    }
}

fn workload_cure(credential: &WorkloadCredential, error: &Error) -> &'static str {
    let is_token = matches!(credential, WorkloadCredential::TokenFile(_));
    match error {
        _ if error.ckr() != CKR_PIN_INCORRECT => "see the HSM's message",
        // The HSM's message has the cure for each cause.
        Error::Hsm { .. } => {
            "see the HSM's message. An admin sees what may log in with `cloudhsm-cli user binding list`"
        }
        _ if is_token => {
            "set STRONGROOM_LOGIN_TOKEN_FILE or login_token_file to a readable file with a JWT"
        }
        _ => {
            "set STRONGROOM_LOGIN_KEY_FILE or login_key_file to a readable file with an unencrypted private key"
        }
    }
}

/// Whether there are keys, and enough HSMs to keep them.
fn available(
    client: &Client,
    info: &ClusterInfoReply,
    who: Option<(&str, Role)>,
    label: Option<&str>,
    report: &mut DoctorReport,
) {
    const PART: &str = "key availability";
    let hsms = info.members.iter().filter(|member| !member.witness).count();
    if info.cut_off_ms > 0 {
        return report.add(Finding::failed(
            PART,
            format!(
                "the HSM is cut off from most of the cluster's {hsms} HSMs: existing keys work for a limited time, and \
             none can be created"
            ),
            advice!["start the other HSMs, or let HSMs reach one another on ", Procedure::PeerPort, "; ", command!("recover"), " if they are lost for good"],
        ));
    }
    let keys = match who {
        Some((_, Role::CryptoUser)) => match count(client, label, None) {
            Ok(keys) => Some(keys),
            Err(e) => {
                return report.add(Finding::failed(PART, e.to_string(), "see the checks above"));
            }
        },
        _ => None,
    };
    let user = who.map_or("nobody", |(user, _)| user);
    report.add(match (keys, label) {
        (Some(0), Some(label)) => Finding::failed(
            PART,
            format!("{user} has no key with the label {label}"),
            "`cloudhsm-cli key list` shows your keys. To use another user's key, ask for: \
             `cloudhsm-cli key share`",
        ),
        (Some(_), Some(label)) if is_useless(client, label) => Finding::warning(
            PART,
            format!("the key {label} can do nothing: sign, decrypt, unwrap and derive are all false"),
            "set one with `cloudhsm-cli key set-attribute --name sign --value true`, or make a key with `strongroom key create`",
        ),
        _ if hsms == 1 => Finding::warning(PART, ONE_HSM, Procedure::AddHsms),
        (Some(keys), _) => Finding::good(PART, format!("{keys} keys of {user}, on {hsms} HSMs")),
        (None, _) => Finding::good(PART, format!("{hsms} HSMs")),
    });
}

/// Whether no key with this label has a use.
fn is_useless(client: &Client, label: &str) -> bool {
    let uses = [
        CKA_SIGN,
        CKA_VERIFY,
        CKA_ENCRYPT,
        CKA_DECRYPT,
        CKA_WRAP,
        CKA_UNWRAP,
        CKA_DERIVE,
        CKA_DECAPSULATE,
    ];
    uses.into_iter().all(|flag| matches!(count(client, Some(label), Some(flag)), Ok(0)))
}

/// Counts the user's keys, optionally by label and by an attribute that is true, up to one page.
fn count(client: &Client, label: Option<&str>, flag: Option<u64>) -> Result<usize, Error> {
    let mut keys = 0;
    for class in KEY_CLASSES {
        let class = (CKA_CLASS, class.to_le_bytes().to_vec());
        let label = label.map(|label| (CKA_LABEL, label.as_bytes().to_vec()));
        let attributes = std::iter::once(class).chain(label).chain(flag.map(|it| (it, vec![1])));
        let attributes = attributes.map(|(kind, value)| Attribute { kind, value });
        let find = FindObjects {
            template: Some(Template { attributes: attributes.collect() }),
            max: 4096,
            ..FindObjects::default()
        };
        keys += client.session(0).find_objects(find)?.handles.len();
    }
    Ok(keys)
}
