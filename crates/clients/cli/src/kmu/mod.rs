//! `key_mgmt_util`: the key tool of CloudHSM's Client SDK 3.
//!
//! In: lines at a prompt, or one command after `singlecmd`. Out: the guide's output:
//! `Cfm3… returned: 0x00 : HSM Return: SUCCESS`, and the state of each node. Keys that are exported come out of the HSM
//! under a key that this process makes for it, and go into a file of mode 0600; nothing else holds them in the clear.
//!
//! `table` lists the commands, and `options` parses their arguments. `users`, `generate`, `keys`, `sign`, `wrap` and
//! `transfer` implement them, with `files` for their input and output.

mod files;
mod generate;
mod keys;
mod options;
mod sign;
mod table;
mod transfer;
mod users;
mod wrap;

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use strongroom_client::Config;
use zeroize::Zeroizing;

use crate::commands::Session;
use crate::error::{Error, Result, usage};
use crate::legacy::nodes::{self, HsmNode};
use crate::legacy::table::{find, overview};
use crate::legacy::{self, InputSource, errors};
use crate::terminal::Terminal;
use crate::tokenizer;

use options::Options;
pub(crate) use table::{COMMANDS, HEAD};

/// This program's name in the audit log.
const CLIENT_NAME: &str = concat!("key_mgmt_util ", env!("CARGO_PKG_VERSION"));
const PROMPT: &str = "Command:  ";

/// The tool while it runs.
pub(crate) struct KeyMgmtUtil {
    session: Session,
    config: Option<Config>,
    nodes: Vec<HsmNode>,
    input: Box<dyn InputSource>,
    out: Box<dyn Write>,
    quitting: bool,
}

/// Runs the program.
pub(crate) fn main(argv: &[OsString]) -> ExitCode {
    let args: Vec<&str> = argv.iter().skip(1).filter_map(|word| word.to_str()).collect();
    let result = match args.split_first() {
        None => run_interactive(),
        Some((&"singlecmd", args)) => {
            connect(Terminal::stdin()).and_then(|mut kmu| kmu.single(args))
        }
        Some((&("-h" | "--help" | "help"), _)) => {
            print!("{HEAD}{}", overview(COMMANDS));
            return ExitCode::SUCCESS;
        }
        Some(_) => Err(usage!("Usage: key_mgmt_util [singlecmd [loginHSM …] COMMAND …]")),
    };
    legacy::exit_code("key_mgmt_util", result)
}

/// A session at the prompt. Returns whether the exit code is 0.
fn run_interactive() -> Result<bool> {
    let is_safe_for_history = |line: &str| legacy::is_safe_for_history(COMMANDS, line);
    let terminal = Terminal::with_editor(legacy::completion(COMMANDS), is_safe_for_history)?;
    let person = terminal.is_interactive();
    // A person has seen what failed; a script learns it from the exit code.
    Ok(connect(terminal)?.interactive()? || person)
}

fn connect(terminal: Terminal<std::io::Stdin>) -> Result<KeyMgmtUtil> {
    let config = Config::load()?;
    let (session, nodes) = nodes::connect(&config, CLIENT_NAME)?;
    let (input, out) = (Box::new(terminal), Box::new(std::io::stdout()));
    Ok(KeyMgmtUtil::new(session, Some(config), nodes, input, out))
}

impl KeyMgmtUtil {
    /// With the servers that were found.
    pub(crate) fn new(
        session: Session,
        config: Option<Config>,
        nodes: Vec<HsmNode>,
        input: Box<dyn InputSource>,
        out: Box<dyn Write>,
    ) -> Self {
        Self { session, config, nodes, input, out, quitting: false }
    }

    /// Commands until `exit` or the end of the input. Returns whether all of them succeeded.
    pub(crate) fn interactive(&mut self) -> Result<bool> {
        let mut all_good = true;
        while !self.quitting {
            let Some(line) = self.input.next_line(PROMPT)? else { break };
            let result = tokenizer::split(&line).and_then(|args| self.command(&args));
            all_good &= self.report(result)?;
        }
        self.session.close();
        Ok(all_good)
    }

    /// Runs one command, after an optional login.
    pub(crate) fn single(&mut self, args: &[&str]) -> Result<bool> {
        let args: Vec<_> = args.iter().map(|word| Zeroizing::new((*word).to_owned())).collect();
        // The login's options end at the next command's name.
        let next = match args.split_first() {
            Some((first, rest)) if first.eq_ignore_ascii_case("loginHSM") => {
                let pairs = rest.chunks(2).take_while(|pair| pair[0].starts_with('-')).count();
                (1 + 2 * pairs).min(args.len())
            }
            _ => 0,
        };
        for part in [&args[..next], &args[next..]] {
            let result = self.command(part);
            if !self.report(result)? {
                self.session.close();
                return Ok(false);
            }
        }
        self.session.close();
        Ok(true)
    }

    /// Prints an error that is not printed yet. Returns whether the command succeeded.
    fn report(&mut self, result: Result<()>) -> Result<bool> {
        let good = result.is_ok();
        match result {
            // The HSM's refusal was printed with the request.
            Ok(()) | Err(Error::Hsm { .. }) => {}
            Err(error @ Error::Terminal(_)) => return Err(error),
            Err(error) => writeln!(self.out, "\n\tError: {error}\n")?,
        }
        self.out.flush()?;
        Ok(good)
    }

    fn command(&mut self, args: &[Zeroizing<String>]) -> Result<()> {
        let args: Vec<&str> = args.iter().map(|word| word.as_str()).collect();
        let Some((name, rest)) = args.split_first() else { return Ok(()) };
        let command = find(COMMANDS, name)?;
        // The guide: -h after a command is its help.
        if rest.first() == Some(&"-h") {
            write!(self.out, "{}", command.help())?;
            return Ok(());
        }
        // One command's sharing options must not carry over.
        self.session.share_next(None);
        let options = match command.usage.contains('-') {
            true => Options::parse(command.usage, rest)
                .map_err(|error| usage!("{error}. {}", command.usage_error()))?,
            false => Options::operand_only(rest),
        };
        (command.run)(self, &options)
    }

    /// Calls the HSM, and prints the result under the function name of AWS's tool.
    fn step<T>(
        &mut self,
        function: &str,
        ask: impl FnOnce(&mut Session) -> Result<T>,
    ) -> Result<T> {
        let answer = self.attempt(function, ask)?;
        writeln!(self.out, "\n\t{function} returned: 0x00 : HSM Return: SUCCESS")?;
        Ok(answer)
    }

    /// Like [`Self::step`], but prints only the HSM's refusal.
    fn attempt<T>(
        &mut self,
        function: &str,
        ask: impl FnOnce(&mut Session) -> Result<T>,
    ) -> Result<T> {
        let result = ask(&mut self.session);
        if let Err(error @ Error::Hsm { .. }) = &result {
            let (number, message) = errors::code(error);
            writeln!(self.out, "\n\t{function} returned: 0x{number:02x} : {message}\n")?;
        }
        result
    }

    /// Ends a command's output with the success of `function`.
    fn finish(&mut self, function: &str) -> Result<()> {
        self.step(function, |_| Ok(()))?;
        Ok(writeln!(self.out)?)
    }

    /// The state of each node after a change: the change is on all of them.
    fn cluster_status(&mut self) -> Result<()> {
        writeln!(self.out, "\n\tCluster Error Status")?;
        for (number, _) in self.nodes.iter().enumerate().filter(|(_, node)| node.connected) {
            let state = "err state 0x00000000 : HSM Return: SUCCESS";
            writeln!(self.out, "\tNode id {number} and {state}")?;
        }
        writeln!(self.out)?;
        Ok(())
    }
}

/// `exit`
fn exit(kmu: &mut KeyMgmtUtil, _: &Options<'_>) -> Result<()> {
    kmu.quitting = true;
    Ok(())
}

/// `help`
fn help(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    write!(kmu.out, "{}", legacy::table::help(COMMANDS, options.operand)?)?;
    Ok(())
}
