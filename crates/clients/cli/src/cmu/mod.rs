//! `cloudhsm_mgmt_util`: the management tool of CloudHSM's Client SDK 3.
//!
//! In: lines, typed or from a pipe. Out: the guide's output for each, server by server. A command is sent to the
//! cluster once: all HSMs have it, or none. The confirmation prompt says so, and there is nothing to synchronise, to
//! retry or to roll back.
//!
//! `table` lists the commands. `users`, `mfa`, `quorum`, `keys`, `info`, `certificates` and `audit` implement them.

mod audit;
mod certificates;
mod info;
mod keys;
mod mfa;
mod quorum;
mod table;
mod users;

use std::ffi::OsString;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use serde_json::Value;
use strongroom_client::Config;
use strongroom_client::config::{ConfigDocument, ConnectTarget, ServerAddress};

use crate::commands::Session;
use crate::error::{Error, Result, bail, usage};
use crate::legacy::nodes::{self, HsmNode};
use crate::legacy::{self, InputSource, errors};
use crate::terminal::Terminal;
use crate::tokenizer;

pub(crate) use table::{COMMANDS, HEAD};

/// This program's name in the audit log.
const CLIENT_NAME: &str = concat!("cloudhsm_mgmt_util ", env!("CARGO_PKG_VERSION"));

/// The tool while it runs.
pub(crate) struct CloudHsmMgmtUtil {
    session: Session,
    config: Option<Config>,
    nodes: Vec<HsmNode>,
    /// The selected server, in server mode.
    only: Option<usize>,
    login: Login,
    input: Box<dyn InputSource>,
    out: Box<dyn Write>,
    quitting: bool,
}

/// The logged-in user.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Login {
    Nobody,
    /// The first admin of a cluster that has no password yet: nothing is proved to the HSM.
    Unactivated,
    /// Type and name.
    User(&'static str, String),
}

/// Runs the program.
pub(crate) fn main(argv: &[OsString]) -> ExitCode {
    let wants_help = |word: &OsString| word == "-h" || word == "--help" || word == "help";
    if argv.get(1).is_some_and(wants_help) {
        print!("{HEAD}{}", legacy::table::overview(COMMANDS));
        return ExitCode::SUCCESS;
    }
    legacy::exit_code("cloudhsm_mgmt_util", run_interactive(argv.get(1).map(Path::new)))
}

/// A session. Returns whether the exit code is 0.
fn run_interactive(path: Option<&Path>) -> Result<bool> {
    let is_safe_for_history = |line: &str| legacy::is_safe_for_history(COMMANDS, line);
    let terminal = Terminal::with_editor(legacy::completion(COMMANDS), is_safe_for_history)?;
    let person = terminal.is_interactive();
    let config = configuration(path)?;
    let mut out = std::io::stdout();
    writeln!(
        out,
        "\nConnecting to the server(s), it may take time\ndepending on the server(s) load, please \
         wait...\n"
    )?;
    let (session, nodes) = nodes::connect(&config, CLIENT_NAME)?;
    let (input, out) = (Box::new(terminal), Box::new(out));
    // A person has seen what failed; a script learns it from the exit code.
    Ok(CloudHsmMgmtUtil::new(session, Some(config), nodes, input, out)?.run()? || person)
}

/// Loads the usual client configuration, or the one in `path`. A file in CloudHSM's form only names the servers to try
/// first; trust still comes from the usual one.
fn configuration(path: Option<&Path>) -> Result<Config> {
    let Some(path) = path else { return Ok(Config::load()?) };
    let json = crate::commands::files::read(path, strongroom_files::json::value)?;
    let Some(servers) = json.get("servers").and_then(Value::as_array) else {
        return Ok(Config::read(path)?);
    };
    let config = Config::load()?;
    let (Some(source), ConnectTarget::Cluster(cluster)) = (&config.source, &config.target) else {
        bail!("There is no client configuration: run 'configure -a HSM_ADDRESS' first")
    };
    let port = cluster.servers.first().map_or(strongroom_wire::PORT_CLIENTS, |server| server.port);
    let names = servers.iter().filter_map(|server| server.get("hostname")?.as_str());
    let servers: Vec<ServerAddress> = names.map(|name| ServerAddress::new(name, port)).collect();
    let mut document = ConfigDocument::open(source)?;
    document.set_servers(&servers);
    Ok(document.config()?)
}

impl CloudHsmMgmtUtil {
    /// Starts with the servers that were found.
    pub(crate) fn new(
        session: Session,
        config: Option<Config>,
        nodes: Vec<HsmNode>,
        input: Box<dyn InputSource>,
        mut out: Box<dyn Write>,
    ) -> Result<Self> {
        for node in &nodes {
            let HsmNode { address, port, connected, .. } = node;
            let place = format!("server '{address}': hostname '{address}', port {port}");
            writeln!(out, "Connecting to {place}...")?;
            match connected {
                true => writeln!(out, "Connected to {place}.")?,
                false => writeln!(out, "Not connected to {place}.")?,
            }
        }
        let login = Login::Nobody;
        Ok(Self { session, config, nodes, only: None, login, input, out, quitting: false })
    }

    /// Runs commands until `quit` or the end of the input. Returns whether all of them succeeded.
    pub(crate) fn run(&mut self) -> std::io::Result<bool> {
        let mut all_good = true;
        while !self.quitting {
            let prompt = match self.only {
                None => "aws-cloudhsm> ".to_owned(),
                Some(server) => format!("server{server}> "),
            };
            let line = match self.input.next_line(&prompt) {
                Ok(Some(line)) => line,
                Ok(None) => break,
                Err(error) => {
                    writeln!(self.out, "{error}")?;
                    return Ok(false);
                }
            };
            let result = tokenizer::split(&line).and_then(|args| {
                let args: Vec<&str> = args.iter().map(|word| word.as_str()).collect();
                self.command(&args)
            });
            if let Err(error) = &result {
                writeln!(self.out, "{}", errors::message(error))?;
            }
            all_good &= result.is_ok();
            self.out.flush()?;
        }
        self.session.close();
        writeln!(self.out, "\ndisconnecting from servers, please wait...\n")?;
        Ok(all_good)
    }

    fn command(&mut self, args: &[&str]) -> Result<()> {
        let Some((name, arguments)) = args.split_first() else { return Ok(()) };
        let command = legacy::table::find(COMMANDS, name)?;
        (command.run)(self, arguments)
    }

    /// The servers that a command's answer is printed for: those that are connected, or the one of
    /// server mode.
    fn servers(&self) -> Vec<(usize, HsmNode)> {
        let all = self.nodes.iter().cloned().enumerate();
        all.filter(|(number, node)| match self.only {
            Some(only) => only == *number,
            None => node.connected,
        })
        .collect()
    }

    /// Prints a line for each server: `DONE on server 0(127.0.1.10)`.
    fn on_each(&mut self, done: &str) -> Result<()> {
        for (number, node) in self.servers() {
            writeln!(self.out, "{done} on server {number}({})", node.address)?;
        }
        Ok(())
    }

    /// The caution before a change, and the question. `Ok(false)` if the answer is no.
    fn confirm(&mut self) -> Result<bool> {
        writeln!(
            self.out,
            "*************************CAUTION********************************\n\
             This is a CRITICAL operation. It is done on all nodes in the\n\
             cluster, or on none: Strongroom DOES synchronize these changes\n\
             with all nodes, and a node that is away now has them before it\n\
             answers again.\n\
             ****************************************************************\n"
        )?;
        loop {
            let question = "Do you want to continue(y/n)?";
            let Some(answer) = self.input.answer(question, &mut *self.out)? else {
                writeln!(self.out)?;
                return Ok(false);
            };
            match answer.trim() {
                "y" | "Y" => return Ok(true),
                "n" | "N" => return Ok(false),
                _ => {}
            }
        }
    }

    /// Runs a change, and says how it went: `WHAT success on server 0(…)`, or `WHAT failed: …`.
    fn change(
        &mut self,
        what: &str,
        change: impl FnOnce(&mut Session) -> Result<()>,
    ) -> Result<()> {
        let result = change(&mut self.session);
        self.session.clear_approvals();
        match result {
            Ok(()) => self.on_each(&format!("{what} success")),
            Err(error) => {
                writeln!(self.out, "{what} failed: {}", errors::message(&error))?;
                self.on_each(&format!("{what} failed"))?;
                Err(usage!("{what} changed nothing on any server"))
            }
        }
    }
}

/// `quit`
fn quit(cmu: &mut CloudHsmMgmtUtil, _: &[&str]) -> Result<()> {
    cmu.quitting = true;
    Ok(())
}

/// `help`
fn help(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    write!(cmu.out, "{}", legacy::table::help(COMMANDS, arguments.first().copied())?)?;
    Ok(())
}

/// The error for arguments that do not fit `command`.
fn usage_error(command: &str) -> Error {
    legacy::table::find(COMMANDS, command).map_or_else(|error| error, |found| found.usage_error())
}

/// Reads a user's number.
fn user_id(id: &str) -> Result<u32> {
    id.parse().map_err(|_| usage!("Invalid user id {id}: expected a number from listUsers"))
}
