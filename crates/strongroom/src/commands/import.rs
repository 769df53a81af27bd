//! `strongroom import`: the options, the login and the printed report. The crate `import` does the work.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_client::{Client, Config};
use strongroom_crypto::memory;
use strongroom_import::{
    ImportPlan, ImportStatus, Inventory, Passwords, ReportLine, cloudhsm, key_files, softhsm2,
};
use strongroom_provisioner::{Error, Result, usage};
use zeroize::Zeroizing;

use super::{print, softhsm2_util};
use crate::commands::arguments::hex_bytes;

const PROGRAM: &str = concat!("strongroom import ", env!("CARGO_PKG_VERSION"));

#[derive(Args)]
pub(crate) struct ImportOptions {
    #[command(subcommand)]
    source: ImportSource,
    /// Really import. Without this option, only print the report
    #[arg(long, global = true)]
    apply: bool,
    /// Print the report as JSON
    #[arg(long, global = true)]
    json: bool,
    /// Import into the token with this label that libstrongroom_softhsm2.so shows, instead of the configured HSM
    #[arg(long, global = true, value_name = "LABEL")]
    into_token: Option<String>,
}

#[derive(Subcommand)]
enum ImportSource {
    /// A SoftHSM2 token store, with the keys that are not extractable
    Softhsm2 {
        /// The directory that softhsm2.conf names as directories.tokendir
        #[arg(long, value_name = "DIR")]
        tokens: PathBuf,
        /// Only the token with this label. You can repeat it [default: all tokens]
        #[arg(long, value_name = "LABEL")]
        token: Vec<String>,
        #[command(flatten)]
        passwords: PasswordOptions,
    },
    /// Keys and certificates in PEM, DER, PKCS#12, OpenSSH, JKS, JCEKS or PVK files
    #[command(visible_aliases = ["pkcs12", "pem"])]
    Files {
        /// Files, or directories to search
        #[arg(required = true, value_name = "PATH")]
        paths: Vec<PathBuf>,
        /// The label, if there is one key [default: its name in a key store, else its path below the directory, without
        /// the extension]
        #[arg(long)]
        label: Option<String>,
        /// The CKA_ID, if there is one key [default: a hash of the public key]
        #[arg(long, value_name = "HEX", value_parser = hex_bytes)]
        id: Option<Box<[u8]>>,
        /// Let the keys leave the cluster again, wrapped
        #[arg(long)]
        extractable: bool,
        #[command(flatten)]
        passwords: PasswordOptions,
    },
    /// Keys that AWS CloudHSM has wrapped for this cluster
    Cloudhsm {
        /// The directory with the list of keys and the files KEY-REFERENCE.wrapped
        #[arg(value_name = "DIR")]
        export: PathBuf,
        /// The label of this cluster's RSA key that they are wrapped for
        #[arg(long, value_name = "LABEL")]
        unwrap_with: String,
    },
}

#[derive(Args)]
struct PasswordOptions {
    /// A file whose first line is the source's PIN or password. Repeat it for several [default: ask]
    #[arg(long, visible_alias = "pin-file", value_name = "FILE")]
    password_file: Vec<PathBuf>,
}

/// Prints the report, after importing if `--apply` is given.
///
/// # Errors
/// The source or the cluster can't be opened, or an object is refused.
pub(crate) fn run(options: &ImportOptions) -> Result {
    memory::harden_process().map_err(Error::io("cannot disable core dumps"))?;
    memory::wipe_freed_blocks();
    let pin = std::env::var("CLOUDHSM_PIN").map(Zeroizing::new).or_else(|_| {
        if options.into_token.is_none() && Config::load()?.login.is_some() {
            return Ok(Zeroizing::default());
        }
        Err(usage!("set CLOUDHSM_PIN to user:password of the crypto user who will own the keys, or to a local token's PIN"))
    })?;
    // Afterwards all keys are wrapped, and the secrets that last the whole run are in locked pages.
    let (inventory, was_locked) = memory::with_locked_heap(|| options.source.read());
    if !was_locked {
        eprintln!(
            "strongroom: the source did not fit into locked memory, so a key may have reached swap. Raise `ulimit -l`"
        );
    }
    let inventory = inventory.map_err(Error::other)?;
    let client = match &options.into_token {
        Some(label) => softhsm2_util::open_token(label, PROGRAM)?.client()?.clone(),
        None => Client::open(Config::load()?, PROGRAM)?,
    };
    client.login_with_pin(pin.as_bytes())?;
    let result = import(&client, inventory, options);
    client.log_out_at_once();
    result
}

impl ImportSource {
    fn read(&self) -> Result<Inventory, strongroom_import::Error> {
        let open = |options: &PasswordOptions| {
            Passwords::new(&options.password_file, strongroom_hsm::ask_secret)
        };
        match self {
            Self::Softhsm2 { tokens, token, passwords } => {
                softhsm2::read(tokens, token, &mut open(passwords)?)
            }
            Self::Files { paths, label, id, extractable, passwords } => {
                let options = key_files::Options {
                    label: label.clone(),
                    id: id.clone().map(Vec::from),
                    extractable: *extractable,
                };
                key_files::read(paths, &options, &mut open(passwords)?)
            }
            Self::Cloudhsm { export, unwrap_with } => cloudhsm::read(export, unwrap_with),
        }
    }
}

fn import(client: &Client, inventory: Inventory, options: &ImportOptions) -> Result {
    let mut plan = ImportPlan::new(client, inventory).map_err(Error::other)?;
    let applied = if options.apply { plan.apply() } else { Ok(()) };
    let (lines, cluster) = (plan.report(), client.info().cluster_id);
    let count = |status| lines.iter().filter(|line| line.status == status).count();
    let [new, imported, present, refused] =
        [ImportStatus::New, ImportStatus::Imported, ImportStatus::Present, ImportStatus::Refused]
            .map(count);
    if options.json {
        print(format_args!(
            "{:#}",
            json!({ "cluster-id": cluster, "applied": options.apply, "objects": lines })
        ));
    } else {
        print_report(&lines);
        let rest = format!("{present} already present, {refused} refused");
        print(if options.apply {
            format!("{cluster}: {imported} imported, {rest}.")
        } else {
            format!("{cluster}: {new} new, {rest}. This was a dry run: add --apply to import.")
        });
    }
    applied.map_err(Error::other)?;
    match (refused, new + imported + present) {
        (0, 0) => Err(usage!("the source has nothing to import")),
        (0, _) => Ok(()),
        _ => {
            Err(usage!("{refused} refused: the report gives the reasons. Do not delete the source"))
        }
    }
}

fn print_report(lines: &[ReportLine]) {
    for lines in lines.chunk_by(|a, b| a.source == b.source) {
        print(lines[0].source.replace(strongroom_files::escape::is_unprintable, "?"));
        for line in lines {
            let mut text =
                format!("  {:<9} {:<23}", format!("{:?}", line.status).to_lowercase(), line.kind);
            text.extend((!line.label.is_empty()).then(|| format!(" label {:?}", line.label)));
            text.extend((!line.id.is_empty()).then(|| format!(" id 0x{}", line.id)));
            text.extend(line.tested_by.map(|test| format!(" (tested by {test})")));
            print(text.trim_end());
            line.reason
                .iter()
                .chain(&line.notes)
                .for_each(|note| print(format_args!("{:12}{note}", "")));
        }
    }
}
