//! The commands for daily work, which speak of whole keys, applications and people.

mod access;
mod access_list;
mod app;
mod app_kms;
mod approve;
mod identity;
mod key;
mod key_report;
mod login;
mod sign;

use std::ffi::OsString;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use clap::error::{ContextKind, ContextValue};
use clap::{Args, Subcommand};
use strongroom_files::escape;
use strongroom_provisioner::{Error, Result, bail};
use strongroom_wire::message::UserReply;
use zeroize::Zeroizing;

use super::prompts::{ClaimOptions, TerminalPrompts};

/// Enough for a key behind a chain of certificates.
const KEY_FILE_BYTES_MAX: u64 = 64 * 1024;

#[derive(Subcommand)]
pub(crate) enum EverydayCommand {
    /// Log in for 8 hours
    ///
    /// `key`, `sign`, `verify`, `approve`, `app` and `access` then use this login and its cluster. cloudhsm-cli and the
    /// libraries use it if STRONGROOM_CONFIG names that cluster. The password is asked for, or read from standard input, and is not kept.
    /// With --json: `cluster-id`, `user`, `role`, `expires`.
    Login(login::LoginOptions),
    /// End the login
    Logout(identity::ClusterChoice),
    /// Make, list, share, rotate and delete keys
    #[command(subcommand)]
    Key(key::KeyCommand),
    /// Sign a file. OpenSSL verifies the signature as it is
    ///
    /// With the file from `key public`: `openssl dgst -DIGEST -verify PUBLIC -signature FILE.sig FILE`, with the digest that
    /// this command names. For Ed25519 and ML-DSA: `openssl pkeyutl -verify -rawin -pubin -inkey PUBLIC -sigfile FILE.sig -in FILE`.
    /// With --json: `signature-file`, `digest`.
    Sign(sign::SignOptions),
    /// Check a file's signature, with any version of a key
    ///
    /// With --json: `valid`; `other-owner` if the key is neither yours nor shared with you.
    Verify(sign::VerifyOptions),
    /// List the requests that wait for you, or read and approve them
    ///
    /// With --json: `waiting`, each with `id`, `action`, `missing`; `approved`, `denied`; without a key, a request's `details`.
    Approve(approve::ApproveOptions),
    /// Give an application its own user
    #[command(subcommand)]
    App(app::AppCommand),
    /// Add people, see who has access, and end someone's access
    #[command(subcommand)]
    Access(access::AccessCommand),
}

pub(super) fn run(command: EverydayCommand) -> Result {
    // Passwords pass through. If the system refuses, go on.
    let _ = strongroom_crypto::memory::harden_process();
    match command {
        EverydayCommand::Login(options) => login::log_in(&options),
        EverydayCommand::Logout(cluster) => login::log_out(&cluster),
        EverydayCommand::Key(command) => key::run(command),
        EverydayCommand::Sign(options) => sign::sign(&options),
        EverydayCommand::Verify(options) => sign::verify(&options),
        EverydayCommand::Approve(options) => approve::run(&options),
        EverydayCommand::App(command) => app::run(&command),
        EverydayCommand::Access(command) => access::run(&command),
    }
}

/// Adds the right command to the error for a natural guess.
pub(super) fn with_tip(mut error: clap::Error, argv: &[OsString]) -> clap::Error {
    let word = |at: usize| argv.get(at).and_then(|it| it.to_str()).unwrap_or_default();
    let tip = match (word(1), word(2)) {
        ("user" | "users" | "people", _) => "`strongroom access` adds, lists and removes people",
        ("apps", _) | ("app", "list" | "ls" | "show" | "remove" | "rm" | "delete") => {
            "`strongroom access` lists and removes applications"
        }
        ("keys", verb) if verb.starts_with(char::is_alphabetic) => {
            "`strongroom key` makes and changes keys"
        }
        ("approve", "list" | "ls") => "`strongroom approve` lists the requests that wait for you",
        ("whoami", _) => "`strongroom login` without a name shows your login",
        ("request" | "requests" | "approvals" | "deny", _) => {
            "`strongroom approve` lists, approves and denies requests"
        }
        ("passwd" | "password", _) => "`cloudhsm-cli user change-password` changes a password",
        ("encrypt" | "decrypt", _) => {
            "programs encrypt through PKCS#11, Java or the KMS API: see `strongroom app add --help`"
        }
        ("key", "import") => "`strongroom import` brings keys in",
        ("key", "export") => {
            "`strongroom key public` prints a public key. A private key stays in the HSMs"
        }
        _ => return error,
    };
    error.remove(ContextKind::SuggestedSubcommand);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    error
}

#[derive(Args)]
pub(crate) struct Confirmation {
    /// Ask for no confirmation
    #[arg(long)]
    yes: bool,
}

impl Confirmation {
    fn ask(&self, question: &str) -> Result {
        let mut claim = ClaimOptions::default();
        claim.yes = self.yes;
        TerminalPrompts::new(None, claim).ask_yes_or_no(&escape::line(question), "--yes")
    }
}

/// Prints a table, whose first row is its head. A cell is cut to its column's limit.
fn print_table<const N: usize>(rows: &[[String; N]], limits: [usize; N]) {
    let cell = |row: &[String; N], at: usize| {
        let text = escape::line(&row[at]).into_owned();
        match text.chars().count() > limits[at] {
            true => text.chars().take(limits[at] - 1).chain(['…']).collect(),
            false => text,
        }
    };
    let widths: [usize; N] = std::array::from_fn(|at| {
        rows.iter().map(|row| cell(row, at).chars().count()).max().unwrap_or(0)
    });
    for row in rows {
        let cells = (0..N).map(|at| format!("{:1$}", cell(row, at), widths[at]));
        super::print_result(Vec::from_iter(cells).join("  ").trim_end());
    }
}

/// Checks that an output can be written, and would replace no private key.
fn check_output(file: &Path) -> Result {
    let mut start = Vec::new();
    if file.is_file() {
        File::open(file)
            .and_then(|it| it.take(KEY_FILE_BYTES_MAX).read_to_end(&mut start))
            .map_err(Error::file(file))?;
    }
    if String::from_utf8_lossy(&Zeroizing::new(start)).contains("PRIVATE KEY-----") {
        bail!("{} has a private key: give the output another name", file.display());
    }
    let is_new = !file.exists();
    File::options().create(true).append(true).open(file).map_err(Error::file(file))?;
    if is_new { std::fs::remove_file(file).map_err(Error::file(file)) } else { Ok(()) }
}

/// How a user without one gets a key for approvals.
fn signing_key_cure(user: &UserReply) -> String {
    let (name, role) = (&user.user, identity::role_name(user.role()));
    format!(
        "{name} registers one with `CLOUDHSM_ROLE={role} CLOUDHSM_PIN={name}:PASSWORD cloudhsm-cli user change-quorum token-sign \
         register --sign-with KEY`"
    )
}

/// A sentence that names the nearest of these names; empty if none is near.
fn suggestion<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    let nearest = strongroom_files::json::resembled(name, &Vec::from_iter(known));
    nearest.map(|it| format!(" Did you mean {it:?}?")).unwrap_or_default()
}
