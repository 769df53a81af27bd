//! The manual page, made from the program's help.

use std::path::Path;
use std::process::Command;

use crate::run::{Result, said};

/// `strongroom(1)`: the help of the program and of each of its commands.
pub(super) fn page(program: &Path) -> Result<String> {
    let help = |words: &[&str]| said(Command::new(program).args(words).arg("--help"));
    let main = help(&[])?;
    let mut page = String::from(
        ".TH STRONGROOM 1\n.SH NAME\nstrongroom \\- a CloudHSM you own\n.SH DESCRIPTION\n",
    );
    page += &as_it_is(&main);
    for command in commands(&main) {
        page += &format!(".SH STRONGROOM {}\n", command.to_uppercase());
        page += &as_it_is(&help(&[command])?);
    }
    page += ".SH SEE ALSO\nThe manual, in /usr/share/doc/strongroom/docs.\n";
    Ok(page)
}

/// The commands that a help lists: a word after two blanks, from "Commands:" to the next empty line.
fn commands(help: &str) -> impl Iterator<Item = &str> {
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    listed
        .take_while(|line| !line.is_empty())
        .filter_map(|line| line.strip_prefix("  "))
        .filter_map(|line| line.split(' ').next())
        .filter(|word| !word.is_empty() && *word != "help")
}

/// Text that is shown line by line.
fn as_it_is(text: &str) -> String {
    let mut shown = String::from(".nf\n");
    for line in text.lines() {
        // troff reads a leading dot or apostrophe as a request.
        shown += "\\&";
        shown += &line.replace('\\', "\\e").replace('-', "\\-");
        shown.push('\n');
    }
    shown + ".fi\n"
}
