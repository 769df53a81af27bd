//! `strongroom softhsm2-util`: SoftHSM2's tool, for tokens of personality `softhsm2`.
//!
//! Scripts parse the original's output, so the lines on standard output keep its form. Every failure exits with 1.
//! Unlike our other commands it takes PINs as arguments, as those scripts give them.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{ArgGroup, Args, Parser};
use strongroom_client::config::Environment;
use strongroom_client::pin::token_user;
use strongroom_client::softhsm2::{
    MANUFACTURER, MODEL, MODULE_NAME, TokenDirectory, TokenSlot, slot_description,
    slot_of_serial_number,
};
use strongroom_client::{Call as _, ClientOptions};
use strongroom_crypto::{SecretBytes, memory};
use strongroom_files::escape;
use strongroom_import::Passwords;
use strongroom_import::softhsm2::SingleKey;
use strongroom_provisioner::{Error, Result, bail, usage};
use strongroom_wire::limits::{PIN_BYTES_MAX, PIN_BYTES_MIN};
use strongroom_wire::message::{InitPin, InitToken, Role, TokenInfoReply};

use super::print;
use crate::commands::arguments::hex_bytes;

/// The name of the command, and of a link that runs it.
pub(crate) const NAME: &str = "softhsm2-util";
const PROGRAM: &str = concat!("strongroom softhsm2-util ", env!("CARGO_PKG_VERSION"));
/// The version of SoftHSM2 that this tool and the personality follow. Scripts compare it.
const SOFTHSM2_VERSION: &str = "2.6.1";
const LABEL_BYTES: usize = 32;

#[derive(Parser)]
#[command(name = NAME)]
struct UtilArguments {
    #[command(flatten)]
    options: UtilOptions,
}

#[derive(Args)]
#[command(args_override_self = true, infer_long_args = true)]
#[command(group(ArgGroup::new("action").required(true)))]
pub(crate) struct UtilOptions {
    /// Initialise the token that --free, --slot, --token or --serial selects. This erases its objects
    #[arg(long, group = "action", requires = "label")]
    init_token: bool,
    /// Delete the token that --token or --serial selects
    #[arg(long, group = "action")]
    delete_token: bool,
    /// List the slots and their tokens
    #[arg(long, group = "action")]
    show_slots: bool,
    /// Import the one private key in this file, and its public key. Any key file of `strongroom import` works
    #[arg(long, value_name = "FILE", group = "action", requires_all = ["label", "id"])]
    import: Option<PathBuf>,
    /// Print the version of SoftHSM2 that this tool follows
    #[arg(short, long, group = "action")]
    version: bool,
    /// Select the free slot
    #[arg(long)]
    free: bool,
    /// Select the token in this slot
    #[arg(long, value_name = "NUMBER")]
    slot: Option<u64>,
    /// Select the token with this label
    #[arg(long, value_name = "LABEL")]
    token: Option<String>,
    /// Select the token with this serial number
    #[arg(long, value_name = "NUMBER")]
    serial: Option<String>,
    /// The label of the new token or key
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    label: Option<String>,
    /// The user's PIN [default: ask]
    #[arg(long, value_name = "PIN", allow_hyphen_values = true)]
    pin: Option<OsString>,
    /// The security officer's PIN [default: ask]
    #[arg(long, value_name = "PIN", allow_hyphen_values = true)]
    so_pin: Option<OsString>,
    /// With --import: the key's CKA_ID
    #[arg(long, value_name = "HEX", value_parser = hex_bytes)]
    id: Option<Box<[u8]>>,
    /// With --import: the file's password
    #[arg(long, value_name = "PIN", allow_hyphen_values = true)]
    file_pin: Option<OsString>,
    /// With --import: the file's bytes are an AES key
    #[arg(long)]
    aes: bool,
    /// With --import: leave out the public key
    #[arg(long)]
    no_public_key: bool,
    /// With --import: accept a CKA_ID that another key has
    #[arg(long)]
    force: bool,
    /// For scripts that name the module. It must be libstrongroom_softhsm2.so, under any name
    #[arg(long, value_name = "FILE")]
    module: Option<PathBuf>,
}

/// A slot with its token's description.
struct DescribedSlot {
    slot: TokenSlot,
    token: TokenInfoReply,
    serial_number: String,
}

/// Runs the tool. `argv` begins with its name.
pub(crate) fn main(argv: Vec<OsString>) -> ExitCode {
    let options = match UtilArguments::try_parse_from(argv) {
        Ok(arguments) => arguments.options,
        Err(error) => {
            let _ = error.print();
            return ExitCode::from(u8::from(error.use_stderr()));
        }
    };
    run(&options).map_or_else(
        |error| {
            eprintln!("ERROR: {}", escape::lines(&error.to_string()));
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

pub(crate) fn run(options: &UtilOptions) -> Result {
    if options.version {
        print(SOFTHSM2_VERSION);
        return Ok(());
    }
    memory::harden_process().map_err(Error::io("cannot disable core dumps"))?;
    memory::wipe_freed_blocks();
    options.module.as_deref().map_or(Ok(()), check_module)?;
    let directory = locate(PROGRAM)?;
    let (slots, problems) = open_slots(&directory)?;
    let result = if options.show_slots {
        show_slots(&slots);
        Ok(())
    } else if options.delete_token {
        delete_token(options, &directory, &slots)
    } else if let Some(file) = &options.import {
        import(options, file, &slots)
    } else {
        init_token(options, &slots)
    };
    if options.show_slots || result.is_err() {
        problems.iter().for_each(|problem| eprintln!("WARNING: {}", escape::lines(problem)));
    }
    result
}

/// The token with this label in SoftHSM2's token directory.
pub(super) fn open_token(label: &str, program: &str) -> Result<TokenSlot> {
    let directory = locate(program)?;
    let (mut slots, _) = open_slots(&directory)?;
    let place = only_match(&slots, |slot| slot.has_label(label)).map_err(|error| {
        usage!(
            "--into-token {label}: {error}. To create one in {}, run `strongroom {NAME} --init-token --free --label {label}`",
            directory.path().display()
        )
    })?;
    Ok(slots.swap_remove(place).slot)
}

fn locate(program: &str) -> Result<TokenDirectory> {
    let options = ClientOptions { program: program.to_owned(), library_dir: None };
    Ok(TokenDirectory::locate(&Environment::current(), options)?)
}

/// The tokens and then the free slot, with the messages about tokens that are left out.
fn open_slots(directory: &TokenDirectory) -> Result<(Vec<DescribedSlot>, Vec<String>)> {
    let tokens = directory.open_tokens()?;
    let slots = tokens.slots.into_iter().chain([tokens.free]).map(|slot| {
        let token = slot.token_info()?;
        let serial_number = token.initialized.then(|| token.serial_number.clone());
        Ok(DescribedSlot { slot, token, serial_number: serial_number.unwrap_or_default() })
    });
    Ok((slots.collect::<Result<_>>()?, tokens.problems))
}

/// This tool loads no module. If it ignored another one, the script would not find its token afterwards.
fn check_module(path: &Path) -> Result {
    // As in an ELF string table, between two zeros.
    let soname = [b"\0", MODULE_NAME.as_bytes(), b"\0"].concat();
    let file = std::fs::read(path).map_err(Error::file(path))?;
    if !file.windows(soname.len()).any(|bytes| bytes == soname) {
        bail!(
            "--module {}: this tool works only with {MODULE_NAME}. Name that, or use SoftHSM2's own softhsm2-util",
            path.display()
        );
    }
    Ok(())
}

impl DescribedSlot {
    fn label(&self) -> String {
        String::from_utf8_lossy(strongroom_files::text::before_nul(&self.token.label)).into_owned()
    }

    fn has_label(&self, label: &str) -> bool {
        self.token.initialized && self.label().trim_end_matches(' ') == label.trim_end_matches(' ')
    }
}

fn only_match(slots: &[DescribedSlot], matches: impl Fn(&DescribedSlot) -> bool) -> Result<usize> {
    match (0..slots.len()).filter(|place| matches(&slots[*place])).collect::<Vec<_>>()[..] {
        [place] => Ok(place),
        [] => Err(usage!("could not find such a token; `{NAME} --show-slots` lists them")),
        _ => Err(usage!(
            "found several such tokens; `{NAME} --show-slots` lists their serial numbers"
        )),
    }
}

/// The token that --serial and --token select, and the words for how it was found.
fn find_by_name<'a>(
    options: &UtilOptions,
    slots: &'a [DescribedSlot],
) -> Result<(&'a DescribedSlot, &'static str)> {
    let matching = match (&options.serial, &options.token) {
        (None, None) => bail!("select a token with --serial NUMBER or --token LABEL"),
        (Some(_), None) => "serial",
        (None, Some(_)) => "token label",
        (Some(_), Some(_)) => "serial and token label",
    };
    let place = only_match(slots, |slot| {
        slot.token.initialized
            && options.serial.as_ref().is_none_or(|serial| slot.serial_number == *serial)
            && options.token.as_ref().is_none_or(|label| slot.has_label(label))
    })?;
    Ok((&slots[place], matching))
}

fn select_slot<'a>(options: &UtilOptions, slots: &'a [DescribedSlot]) -> Result<&'a DescribedSlot> {
    if let Some(number) = options.slot {
        return slots.iter().find(|slot| slot.slot.id == number).ok_or_else(|| {
            usage!(
                "CKR_SLOT_ID_INVALID: slot {number} does not exist. A token moves to a new slot after \
                 --init-token: use --token LABEL, or --free"
            )
        });
    }
    if options.free && options.init_token {
        let free = &slots[only_match(slots, |slot| !slot.token.initialized)?];
        print(format_args!("Slot {} has a free/uninitialized token.", free.slot.id));
        return Ok(free);
    }
    if options.serial.is_none() && options.token.is_none() {
        bail!(
            "select a token with --slot NUMBER, --serial NUMBER or --token LABEL; for a new one, use --free"
        );
    }
    let (found, matching) = find_by_name(options, slots)?;
    print(format_args!("Found slot {} with matching {matching}.", found.slot.id));
    Ok(found)
}

fn show_slots(slots: &[DescribedSlot]) {
    let yes_no = |is_so| if is_so { "yes" } else { "no" };
    let version = concat!(env!("CARGO_PKG_VERSION_MAJOR"), ".", env!("CARGO_PKG_VERSION_MINOR"));
    let field =
        |name: &str, value: &str| print(format_args!("        {:<18}{value}", format!("{name}:")));
    let versions = || {
        field("Hardware version", "0.0");
        field("Firmware version", version);
    };
    let manufacturer = format!("{MANUFACTURER:<32}");
    print("Available slots:");
    for described @ DescribedSlot { slot, token, serial_number } in slots {
        print(format_args!("Slot {}\n    Slot info:", slot.id));
        field("Description", &format!("{:<64}", slot_description(slot.id)));
        field("Manufacturer ID", &manufacturer);
        versions();
        field("Token present", "yes");
        print("    Token info:");
        field("Manufacturer ID", &manufacturer);
        field("Model", &format!("{MODEL:<16}"));
        versions();
        field("Serial number", &format!("{serial_number:<16}"));
        field("Initialized", yes_no(token.initialized));
        field("User PIN init.", yes_no(token.user_pin_set));
        field("Label", &escape::line(&described.label()));
    }
}

fn init_token(options: &UtilOptions, slots: &[DescribedSlot]) -> Result {
    let slot = &select_slot(options, slots)?.slot;
    let (id, client) = (slot.id, slot.client()?);
    let mut label = options.label.clone().unwrap_or_default().into_bytes();
    if label.len() > LABEL_BYTES {
        bail!("--label has {} bytes, but a token's label holds {LABEL_BYTES}", label.len());
    }
    label.resize(LABEL_BYTES, b' ');
    // Both PINs are checked first, so that a bad one leaves no half-made token.
    let so_pin = pin(options.so_pin.as_ref(), "--so-pin", "SO PIN", true)?;
    let user_pin = pin(options.pin.as_ref(), "--pin", "user PIN", true)?;
    let session = client.session(0);
    session.init_token(InitToken { so_pin: so_pin.as_bytes().to_vec(), label })?;
    client.login(token_user(Role::Admin), Role::Admin, so_pin.as_bytes())?;
    session.init_pin(InitPin { pin: user_pin.as_bytes().to_vec() })?;
    client.logout()?;
    match slot_of_serial_number(&session.token_info()?.serial_number) {
        slot if slot == id => print(format_args!("The token has been initialized on slot {slot}")),
        slot => {
            print(format_args!("The token has been initialized and is reassigned to slot {slot}"))
        }
    }
    Ok(())
}

fn delete_token(
    options: &UtilOptions,
    directory: &TokenDirectory,
    slots: &[DescribedSlot],
) -> Result {
    let (found, matching) = find_by_name(options, slots)?;
    print(format_args!("Found token ({}) with matching {matching}.", found.slot.name));
    let path = directory.path().join(&found.slot.name);
    std::fs::remove_dir_all(&path).map_err(Error::file(&path))?;
    print(format_args!("The token ({}) has been deleted.", path.display()));
    Ok(())
}

fn import(options: &UtilOptions, file: &Path, slots: &[DescribedSlot]) -> Result {
    let client = select_slot(options, slots)?.slot.client()?;
    let read = || {
        if options.aes {
            return SingleKey::read_aes(file);
        }
        let mut passwords = Passwords::new(&[], strongroom_hsm::ask_secret)?;
        options.file_pin.iter().try_for_each(|password| passwords.add(password.as_bytes()))?;
        SingleKey::read_pair(file, &mut passwords, !options.no_public_key)
    };
    let key = memory::with_locked_heap(read).0.map_err(|error| {
        usage!("{}", error.to_string().replace("--password-file", "--file-pin"))
    })?;
    client.login_with_pin(pin(options.pin.as_ref(), "--pin", "user PIN", false)?.as_bytes())?;
    let (label, id) =
        (options.label.as_deref().unwrap_or_default(), options.id.as_deref().unwrap_or_default());
    let store = || {
        if !options.force && key.id_is_taken(client, id).map_err(Error::other)? {
            bail!("another key has this --id: choose a new one, or add --force");
        }
        key.store(client, label, id).map_err(Error::other)
    };
    let stored = store();
    client.log_out_at_once();
    stored?;
    if !options.aes {
        print("The key pair has been imported.");
    }
    Ok(())
}

/// The PIN of an option, else from the terminal. A new one is asked for twice.
fn pin(given: Option<&OsString>, option: &str, name: &str, is_new: bool) -> Result<SecretBytes> {
    let ask = |verb: &str| {
        strongroom_hsm::ask_secret(&format!("Please {verb} {name}: ")).ok_or_else(|| {
            usage!("there is no terminal to ask for the {name}: give it with {option}")
        })
    };
    let pin = match given {
        Some(pin) => SecretBytes::copied(pin.as_bytes()),
        None => ask("enter")?,
    };
    if !(PIN_BYTES_MIN..=PIN_BYTES_MAX).contains(&pin.len()) {
        bail!("the {name} must have {PIN_BYTES_MIN} to {PIN_BYTES_MAX} bytes");
    }
    if is_new && given.is_none() && !ask("reenter")?.ct_eq(pin.as_bytes()) {
        bail!("the two entries of the {name} differ");
    }
    Ok(pin)
}
