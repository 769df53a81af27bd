//! `strongroom server setup` and `reseal`: configure the packaged service on this machine.
//!
//! The new options are first tried in a copy of the service's unit, with its user, sandbox and variables. Only then are
//! they stored, and the service restarted. The HSM changes its own seal when it starts, so a killed command loses nothing.
//! Only `reseal` changes the seal of a running HSM: if the options stay, or if the present seal no longer opens.
//!
//! `options_file` edits the options, `access` prepares directories and the TPM, `systemd` runs units, and `local_server`
//! looks at the server itself.

mod access;
mod local_server;
mod options_file;
mod systemd;

use std::fs::File;
use std::path::{Path, PathBuf};

use serde_json::json;
use strongroom_description::SealSetting;
use strongroom_description::seal::tpm;
use strongroom_files::escape::shell_quote;
use strongroom_provisioner::directory::create_private_dir;
use strongroom_provisioner::{Error, Progress, Result, bail, usage};
use strongroom_seal::SealKind;
use strongroom_seal_providers::SealSettingExt;

use self::access::ServiceUser;
use self::local_server::LocalServer;
pub use self::options_file::OptionsFile;
use self::systemd::{ServiceUnit, TrialCommand};
use crate::ServerSettings;
use crate::claim::read_token;

/// The packaged service's `--dir`.
pub const SERVICE_DIR: &str = "/var/lib/strongroom-server";
const OPTIONS_FILE: &str = "/etc/default/strongroom-server";
const TOKEN_FILE: &str = "/etc/strongroom-server/token";
const RUNTIME_DIR: &str = "/run/strongroom-server-setup";

/// What the administrator has asked for.
#[derive(Default)]
pub struct SetupRequest {
    /// Server options, by their names without dashes. The others keep their stored values.
    pub options: Vec<(String, String)>,
    /// A token to install.
    pub token_file: Option<PathBuf>,
    /// Makes a new seal key, even if the seal stays the same.
    pub rotate: bool,
    /// Allows a weaker seal.
    pub weaken: bool,
    /// Goes on after a failed check, or without a majority.
    pub force: bool,
}

/// What set-up needs of the command line.
pub trait SetupFrontend {
    /// Parses the options of `strongroom server`.
    fn parse(&self, arguments: &[String]) -> Result<ServerSettings>;

    /// Fails unless the administrator says yes. A script answers with `options`.
    fn ask(&self, question: &str, options: &str) -> Result;
}

/// Makes the service run with the requested options.
pub fn run(request: &SetupRequest, frontend: &dyn SetupFrontend, progress: &Progress) -> Result {
    let unit = ServiceUnit::find()?;
    let _lock = lock()?;
    let token = request.token_file.as_deref().map(read_token).transpose()?;
    let mut options = OptionsFile::read(OPTIONS_FILE.as_ref())?;
    let parse = |options: &OptionsFile| {
        frontend.parse(&options.arguments).map_err(Error::file(OPTIONS_FILE.as_ref()))
    };
    let stored = options.clone();
    for (name, value) in &request.options {
        options.set(name, Some(value));
    }
    if token.is_some() {
        options.set("token-file", Some(TOKEN_FILE));
    }
    // This command may be correcting an invalid option.
    let running = LocalServer::new(parse(&stored).or_else(|_| parse(&options))?)?;
    choose_seals(&mut options, &running, frontend)?;
    let server = LocalServer::new(parse(&options)?)?;
    let is_resealed = server.check_seal_change(request)?;

    let user = ServiceUser::find()?;
    let drop_in = access::grant(&server.settings, running.seal_kind(), &user)?;
    let is_changed = options.arguments != stored.arguments
        || !unit.has_drop_in(&drop_in)
        || token.as_ref().is_some_and(|it| !access::has_token(it));
    let (trial, was_serving) = ((&options, drop_in.as_str()), running.is_serving());
    let opens =
        || running.seal.is_some() && unit.run(TrialCommand::CheckSeal, trial, progress).is_ok();
    if request.rotate {
        server.request_reseal(request.weaken)?;
    }
    let mut is_sealed_anew = false;
    if request.rotate && running.can_reseal() && (!is_changed || !opens()) {
        if is_changed {
            // These options open either seal, so a killed command leaves an HSM that starts if any does.
            unit.write_drop_in(&drop_in)?;
            options.write(OPTIONS_FILE.as_ref())?;
        }
        let result =
            unit.run(TrialCommand::Reseal(&server.settings, request.weaken), trial, progress);
        // The HSM may have taken the seal although its reply was lost. The old options would not open that.
        is_sealed_anew = result.is_ok() || LocalServer::new(parse(&options)?)?.seal != server.seal;
        if let Some(error) = result.err().filter(|_| !is_sealed_anew) {
            if is_changed {
                stored.write_keeping_time(OPTIONS_FILE.as_ref())?;
            }
            if !request.force {
                bail!("{error}\nThe service was not changed. Fix the cause and repeat the command");
            }
            server.request_reseal(request.weaken)?;
        }
    }
    if is_resealed && !is_sealed_anew && running.seal.is_none() {
        server.cancel_reseal()?;
        bail!(
            "the running HSM has lost its sealed file, and has not written a new one. Do not stop it, and repeat the command"
        );
    }
    let needs_restart =
        is_changed || (is_resealed && !is_sealed_anew) || !unit.runs_with_present_files()?;
    let mut checked = unit.run(TrialCommand::Check, trial, progress);
    if needs_restart && was_serving {
        checked = checked.and_then(|()| running.check_majority_without_it());
    }
    if let Err(error) = &checked {
        if needs_restart && running.has_last_open_copy() && !opens() {
            server.cancel_reseal()?;
            bail!(
                "{error}\nThe service was not changed, and --force does not change it: its HSM has the only open copy of the \
                 keys. Repair the seal, or run `strongroom server reseal` with one that works"
            );
        }
        if !request.force && is_sealed_anew {
            bail!(
                "{error}\nThe HSM has its new seal. Fix the cause, and run `strongroom server setup`"
            );
        }
        if !request.force {
            server.cancel_reseal()?;
            bail!(
                "{error}\nThe service was not changed. Fix the cause and repeat the command, or add --force"
            );
        }
        progress.line(format_args!("! {error}"));
    }

    if needs_restart {
        token.iter().try_for_each(|it| access::install_token(it, &user))?;
        unit.write_drop_in(&drop_in)?;
        options.write(OPTIONS_FILE.as_ref())?;
        progress.line("Starting strongroom-server.service.");
        unit.restart()?;
    }
    unit.enable()?;
    server.wait_until_started(&unit, checked.is_ok(), was_serving)?;
    if checked.is_ok() && server.settings.previous_seal.is_some() {
        options.set("previous-seal", None);
        options.write_keeping_time(OPTIONS_FILE.as_ref())?;
    }
    server.print_summary(progress)
}

/// Gives the HSM that runs in `settings.dir` a new key under `settings.seal`. Its present seal need not open.
pub fn reseal_now(settings: ServerSettings, request: &SetupRequest, progress: &Progress) -> Result {
    strongroom_kit::protect_memory()?;
    crate::check::check_passphrase(&settings)?;
    let server = LocalServer::new(settings)?;
    let _lock = server.lock_for_reseal()?;
    server.check_weakening(request)?;
    let result = server.request_reseal(request.weaken).and_then(|()| server.reseal());
    server.cancel_reseal()?;
    result?;
    let wanted = server.settings.seal.spec();
    progress.line(format_args!("The running HSM is sealed anew, with seal {}.", wanted.setting));
    let needs_restart = server.seal.is_some_and(|it| !wanted.matches(&it));
    progress.set(json!({ "seal": wanted.setting, "needs-restart": needs_restart }));
    if needs_restart {
        progress.line("! Its server must be restarted with that --seal. Until then it could not start the HSM again.");
    }
    Ok(())
}

/// Asks the HSM in `settings.dir` to take `settings.seal`, with a new key, when it next starts with that option.
pub fn request_reseal(
    settings: ServerSettings,
    request: &SetupRequest,
    progress: &Progress,
) -> Result {
    let server = LocalServer::new(settings)?;
    server.check_seal_change(request)?;
    server.request_reseal(request.weaken)?;
    let wanted = server.settings.seal.spec();
    let previous = match &server.seal {
        Some(it) if it.kind == SealKind::Token => {
            ", and its present URI as --previous-seal".to_owned()
        }
        Some(it) if it.setting != it.kind.name() && !wanted.matches(it) => {
            format!(" --previous-seal {}", shell_quote(&it.setting))
        }
        _ => String::new(),
    };
    progress.set(json!({ "seal": wanted.setting, "needs-restart": true }));
    progress.line(format_args!(
        "The request is stored, and `strongroom server --check` can try it. Within an hour, restart the server with --seal {}{previous}",
        shell_quote(&wanted.setting)
    ));
    Ok(())
}

/// Sets `--seal` if it is missing, and `--previous-seal` if the HSM needs that to open its secrets.
fn choose_seals(
    options: &mut OptionsFile,
    running: &LocalServer,
    frontend: &dyn SetupFrontend,
) -> Result {
    if options.get("seal").is_none() {
        let has_tpm = Path::new(tpm::DEFAULT_DEVICE).exists();
        if !has_tpm {
            frontend.ask(
                "This machine has no TPM 2.0. Use the file seal, with which a copy of its disk reveals the keys?",
                "--seal kms:KEY, --seal command:/PROGRAM, or --seal file",
            )?;
        } else if running.seal_kind() == Some(SealKind::File) {
            frontend.ask("Move this server's HSM from the file seal to the TPM? Version 0.3.0 can't open that.", "--seal tpm or --seal file")?;
        }
        options.set("seal", Some(if has_tpm { "tpm" } else { "file" }));
    }
    let ServerSettings { seal, previous_seal, .. } = &running.settings;
    let is_present =
        |seal: &SealSetting| running.seal.as_ref().is_some_and(|it| seal.spec().matches(it));
    let is_given = options.get("previous-seal") != previous_seal.as_ref().map(SealSetting::name);
    let has_parameters = !matches!(seal.kind(), SealKind::File | SealKind::Passphrase);
    let is_needed = has_parameters && is_present(seal) && options.get("seal") != Some(seal.name());
    if is_needed && !is_given {
        options.set("previous-seal", Some(seal.name()));
    }
    Ok(())
}

fn lock() -> Result<File> {
    let dir = Path::new(RUNTIME_DIR);
    create_private_dir(dir)?;
    let file = File::open(dir).map_err(Error::file(dir))?;
    file.try_lock().map_err(|_| {
        usage!("another `strongroom server setup` or `reseal` is running: wait for its end")
    })?;
    Ok(file)
}
