//! `set_cloudhsm_credentials`: stores the crypto user by which this account uses the HSM.
//!
//! Each account has its own. For a service that runs as SYSTEM, run this as SYSTEM.

use std::io::{BufRead as _, IsTerminal as _, Write as _, stdin};
use std::process::ExitCode;

use strongroom_ksp::credentials::{Credentials, NAME};
use strongroom_ksp::windows;
use windows_sys::Win32::System::Console::{
    ENABLE_ECHO_INPUT, GetConsoleMode, GetStdHandle, STD_INPUT_HANDLE, SetConsoleMode,
};
use zeroize::Zeroizing;

const USAGE: &str = "\
set_cloudhsm_credentials --username USER [--password PASSWORD]

Without --password it prompts for the password, or reads it from standard input. That is safer: other
programs of this account can see a command line.";

fn main() -> ExitCode {
    match run() {
        Ok(user) => {
            println!("stored the credentials of {user} for this account, as {NAME}");
            ExitCode::SUCCESS
        }
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<String, String> {
    let (mut user, mut password) = (None, None);
    let mut args = std::env::args().skip(1);
    while let Some(arg) = args.next() {
        match (arg.as_str(), args.next()) {
            ("--username", Some(value)) => user = Some(value),
            ("--password", Some(value)) => password = Some(Zeroizing::new(value)),
            _ => return Err(USAGE.to_owned()),
        }
    }
    let user = user.ok_or(USAGE)?;
    let password = match password {
        Some(password) => password,
        None => ask().map_err(|e| e.to_string())?,
    };
    let credentials = Credentials { user, password };
    windows::store(NAME, &credentials).map_err(|e| e.to_string())?;
    Ok(credentials.user)
}

/// One line; at a terminal it is not shown.
fn ask() -> std::io::Result<Zeroizing<String>> {
    let mut line = Zeroizing::new(String::with_capacity(256));
    if stdin().is_terminal() {
        eprint!("Password: ");
        std::io::stderr().flush()?;
        // SAFETY: a standard handle needs no care, and there is a place for the mode.
        let (input, mode) = unsafe {
            let input = GetStdHandle(STD_INPUT_HANDLE);
            let mut mode = 0;
            GetConsoleMode(input, &raw mut mode);
            SetConsoleMode(input, mode & !ENABLE_ECHO_INPUT);
            (input, mode)
        };
        let read = stdin().lock().read_line(&mut line);
        // SAFETY: as above.
        unsafe { SetConsoleMode(input, mode) };
        eprintln!();
        read?;
    } else {
        stdin().lock().read_line(&mut line)?;
    }
    let password = line.trim_end_matches(['\r', '\n']);
    Ok(Zeroizing::new(password.to_owned()))
}
