//! `cloudhsm-cli`: from the command line to the exit code.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Parser as _, ValueEnum as _};
use serde_json::Value;
use strongroom_client::Config;
use strongroom_client::config::Environment;
use strongroom_files::PipeCache;
use strongroom_wire::message as wire;
use zeroize::Zeroizing;

use crate::clusters::ClusterSessions;
use crate::commands::Session;
use crate::error::{Result, bail, usage};
use crate::grammar::{
    Command, CommandLine, Password, QuorumCommand, Role, TokenCommand, TopLevelCommand,
};
use crate::terminal::Terminal;
use crate::{interactive, output};

/// Runs the program.
pub(crate) fn main(argv: Vec<OsString>) -> ExitCode {
    let invocation = match CommandLine::try_parse_from(argv) {
        Ok(invocation) => invocation,
        Err(help) if interactive::asks_for_help(&help) => {
            return exit(help.print().is_ok());
        }
        Err(error) => {
            let _ = error.print();
            return finish(&Err(interactive::usage_error(&error)));
        }
    };
    let cluster = invocation.cluster.cluster_id.as_deref();
    match invocation.command {
        TopLevelCommand::Interactive => match run_interactive(cluster) {
            Ok(good) => exit(good),
            Err(error) => finish(&Err(error)),
        },
        TopLevelCommand::Command(command) => {
            let _pipes = PipeCache::enable();
            finish(&single(&command, cluster, &mut Terminal::for_single_command()))
        }
    }
}

/// An interactive session. Returns whether the exit code is 0.
fn run_interactive(cluster: Option<&str>) -> Result<bool> {
    let mut terminal =
        Terminal::with_editor(interactive::completion(), interactive::is_safe_for_history)?;
    let open = |cluster: Option<&str>| -> Result<Session> {
        let mut session = connect(cluster)?;
        session.set_workload_role(workload_role("CLOUDHSM", cluster)?);
        Ok(session)
    };
    let mut clusters = ClusterSessions::new(open(cluster)?, Box::new(move |id| open(Some(id))));
    let person = terminal.is_interactive();
    let run = interactive::run(&mut clusters, &mut terminal, &mut std::io::stdout());
    // A person has seen what failed; a script learns it from the exit code.
    Ok(run.is_ok_and(|all_good| all_good || person))
}

/// One command, with the login of the environment if it needs one.
fn single(
    command: &Command,
    cluster: Option<&str>,
    terminal: &mut Terminal<std::io::Stdin>,
) -> Result<Value> {
    if let Some(result) = crate::commands::run_offline(command, terminal) {
        return result;
    }
    if matches!(command, Command::Quorum(QuorumCommand::TokenSign(TokenCommand::Generate { .. }))) {
        bail!(
            "A token ends with its login, so a single command can't make a usable one. Generate and use it in one `interactive` session. Or do without: add --request REASON to the command that needs approval, or run `register --sign-with KEY`"
        );
    }
    let between = command.between();
    let first = between.map_or(cluster, |between| Some(&*between.source_cluster_id));
    let login = if command.needs_login() { login_method("CLOUDHSM", first)? } else { None };
    let mut clusters = ClusterSessions::new(connect(first)?, Box::new(|id| connect(Some(id))));
    let logged_in = log_in(&mut clusters, first, login).and_then(|()| {
        let Some(between) = between else { return Ok(()) };
        let destination = Some(&*between.destination_cluster_id);
        log_in(&mut clusters, destination, login_method("DESTINATION_CLOUDHSM", destination)?)
    });
    let result = logged_in.and_then(|()| clusters.run(command, first, terminal));
    if result.is_ok() && matches!(command, Command::Login { .. }) {
        eprintln!(
            "warning: this login ends with the command. `strongroom login NAME` lasts, and cloudhsm-cli uses it too"
        );
    }
    clusters.close();
    result
}

/// User, role and password.
type Login = (String, Role, Password);

/// How a single command logs in.
enum LoginMethod {
    Password(Login),
    /// With the configured token or key.
    Workload(wire::Role),
}

fn login_method(prefix: &str, cluster: Option<&str>) -> Result<Option<LoginMethod>> {
    Ok(match workload_role(prefix, cluster)? {
        Some(role) => Some(LoginMethod::Workload(role)),
        // The variables may be incomplete because a token or key was meant to replace them.
        None => of_environment(prefix)
            .map_err(|error| load_config(cluster).err().unwrap_or(error))?
            .map(LoginMethod::Password),
    })
}

/// The role for the cluster's configured token or key. `None` if it has neither, or if `PREFIX_ROLE` is admin.
fn workload_role(prefix: &str, cluster: Option<&str>) -> Result<Option<wire::Role>> {
    // `connect` reports a configuration that does not load.
    if !load_config(cluster).is_ok_and(|config| config.login.is_some()) {
        return Ok(None);
    }
    let role = match std::env::var(format!("{prefix}_ROLE")) {
        Ok(role) if !role.is_empty() => parse_role(prefix, &role)?.wire(),
        _ => wire::Role::Unspecified,
    };
    Ok((role != wire::Role::Admin).then_some(role))
}

fn log_in(
    clusters: &mut ClusterSessions,
    cluster: Option<&str>,
    login: Option<LoginMethod>,
) -> Result<()> {
    match login {
        Some(LoginMethod::Password((user, role, password))) => {
            clusters.session(cluster)?.login(&user, role, &password)?
        }
        Some(LoginMethod::Workload(role)) => {
            clusters.session(cluster)?.set_workload_role(Some(role))
        }
        None => {}
    }
    Ok(())
}

/// User, role and password, as `CLOUDHSM_ROLE` and `CLOUDHSM_PIN` give them.
pub type EnvironmentLogin = (String, wire::Role, Zeroizing<Vec<u8>>);

/// The login that `cloudhsm-cli` would use; `None` if neither variable is set.
///
/// # Errors
/// The message with which `cloudhsm-cli` refuses the variables.
pub fn environment_login() -> Result<Option<EnvironmentLogin>, String> {
    let login = of_environment("CLOUDHSM").map_err(|error| error.to_string())?;
    Ok(login.map(|(user, role, password)| (user, role.wire(), password.as_bytes().to_vec().into())))
}

/// The login in `PREFIX_ROLE` and `PREFIX_PIN`. Unlike a command line, they are hidden from other users' processes.
fn of_environment(prefix: &str) -> Result<Option<Login>> {
    credentials(
        prefix,
        std::env::var(format!("{prefix}_ROLE")).ok().as_deref(),
        std::env::var(format!("{prefix}_PIN")).ok().map(Zeroizing::new),
    )
}

fn load_config(cluster: Option<&str>) -> Result<Config> {
    let mut environment = Environment::current();
    if let Some(cluster) = cluster {
        environment.cluster = Some(cluster.to_owned());
    }
    Ok(Config::load_from(&environment)?)
}

fn connect(cluster: Option<&str>) -> Result<Session> {
    let config = load_config(cluster)?;
    if config.source.is_none() && Environment::current().dir.is_none() {
        let cure = match strongroom_client::RememberedLogin::all().next() {
            Some(login) => format!("For the cluster of your login, export STRONGROOM_CONFIG={}", strongroom_files::escape::shell_quote(&login.config)),
            None => "For a cluster, set STRONGROOM_CONFIG to its client.json, as `eval \"$(strongroom env)\"` does".to_owned(),
        };
        eprintln!(
            "warning: no cluster is configured, so this uses this machine's local token. {cure}"
        );
    }
    let client = crate::backend::connect(config, crate::CLIENT_NAME)?;
    let session = Session::new(Box::new(client));
    session.check_cluster(cluster)?;
    Ok(session)
}

/// The login of CLOUDHSM_ROLE and CLOUDHSM_PIN, or others of such names; none if both are absent.
fn credentials(
    prefix: &str,
    role: Option<&str>,
    pin: Option<Zeroizing<String>>,
) -> Result<Option<Login>> {
    let (role, pin) = match (role, pin) {
        (None, None) => return Ok(None),
        (Some(role), Some(pin)) => (role, pin),
        _ => bail!("Set both {prefix}_ROLE and {prefix}_PIN, or neither"),
    };
    let role = parse_role(prefix, role)?;
    // The first colon separates: user names have none.
    let unclear = || usage!("{prefix}_PIN must be user:password");
    let (user, password) = pin.split_once(':').ok_or_else(unclear)?;
    Ok(Some((user.to_lowercase(), role, Password::new(password.as_bytes().to_vec()))))
}

fn parse_role(prefix: &str, role: &str) -> Result<Role> {
    Role::from_str(role, true)
        .map_err(|_| usage!("{prefix}_ROLE must be crypto-user, admin or auditor"))
}

fn finish(result: &Result<Value>) -> ExitCode {
    let written = output::write(std::io::stdout(), result);
    exit(result.is_ok() && written.is_ok())
}

pub(crate) fn exit(good: bool) -> ExitCode {
    if good { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Error;

    fn read(role: Option<&str>, pin: Option<&str>) -> Result<Option<Login>, Error> {
        credentials("CLOUDHSM", role, pin.map(|pin| Zeroizing::new(pin.to_owned())))
    }

    #[test]
    fn a_pin_is_cut_at_its_first_colon() {
        let (user, role, password) =
            read(Some("crypto-user"), Some("Alice:pass:word")).ok().unwrap().unwrap();
        assert_eq!((user.as_str(), role), ("alice", Role::CryptoUser));
        assert_eq!(password.as_bytes(), b"pass:word");
        assert!(read(None, None).ok().unwrap().is_none());
    }

    #[test]
    fn half_a_login_is_an_error_that_does_not_show_the_pin() {
        for (role, pin) in [
            (Some("admin"), None),
            (None, Some("a:b")),
            (Some("admin"), Some("canary")),
            (Some("root"), Some("a:canary")),
        ] {
            let error = read(role, pin).err().unwrap().to_string();
            assert!(!error.contains("canary"), "{error}");
        }
    }
}
