//! GnuPG with its keys in the HSM, by gnupg-pkcs11-scd, set up as the manual says.

use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use strongroom_tests::{Program, Token, debian_file, on_every_token, provider_configuration, skip};

on_every_token!(signs_and_decrypts);

fn signs_and_decrypts(token: &dyn Token) {
    if !Path::new("/usr/bin/gpg-agent").exists() {
        return skip("GnuPG runs only where it is installed: apt-get install gnupg");
    }
    let file = token.scratch().write("file", "a release");
    let openssl = provider_configuration(token.scratch().path());
    token
        .shell(&token.manual("sh", "--write-object release.der"))
        .env("OPENSSL_CONF", openssl)
        .ok();
    let home = Home::new(token);
    // One key for both is enough here.
    let make = token.manual("sh", "Key-Grip").replace("Usage: sign", "Usage: sign encrypt");
    home.with(token.shell(&make)).ok();
    home.gpg().args(["--verify", "file.sig", "file"]).ok();

    // Each time by an agent of its own, which may come to another HSM.
    for _ in 0..6 {
        home.end();
        home.gpg().args(["--yes", "--detach-sign", "file"]).ok();
        home.gpg().args(["--verify", "file.sig", "file"]).ok();
    }
    // The manual names the messages that gnupg-pkcs11-scd passes on too short. This one must be none of them.
    let encrypt = ["--recipient", "release@example.org", "--output", "-", "--encrypt", "file"];
    let mut messages = std::iter::repeat_with(|| home.gpg().args(encrypt).ok()).take(8);
    let has_no_leading_zero = |message: &Vec<u8>| {
        // RFC 4880, section 5.1: the header, the version, the key's id and the algorithm precede the length in bits.
        u16::from_be_bytes([message[13], message[14]]) > 3072 - 8
    };
    token.scratch().write("file.gpg", messages.find(has_no_leading_zero).expect("a usual message"));
    let opened = home.gpg().args(["--decrypt", "file.gpg"]).ok();
    assert_eq!(opened, std::fs::read(file).expect("written above"));
}

/// A person's folder of GnuPG; its agent ends when dropped.
struct Home<'a> {
    token: &'a dyn Token,
    folder: PathBuf,
}

impl<'a> Home<'a> {
    fn new(token: &'a dyn Token) -> Self {
        let folder = token.scratch().file("gnupg");
        std::fs::DirBuilder::new().mode(0o700).create(&folder).expect("a folder");
        // A stand-in for the PIN prompt, in the protocol that the agent speaks with it.
        let pinentry = token.scratch().write(
            "pinentry",
            "#!/bin/sh\necho OK\nwhile read -r line; do\n\
             case $line in GETPIN*) echo \"D $CLOUDHSM_PIN\";; esac\necho OK\ndone\n",
        );
        let mode = std::fs::Permissions::from_mode(0o700);
        std::fs::set_permissions(&pinentry, mode).expect("a mode");
        let installed = "/usr/bin/gnupg-pkcs11-scd";
        let agent = token
            .manual("conf", "scdaemon-program")
            .replace(installed, &debian_file(installed).to_string_lossy());
        let agent = format!("{agent}pinentry-program {}\n", pinentry.display());
        std::fs::write(folder.join("gpg-agent.conf"), agent).expect("a file");
        let daemon = token.manual("conf", "providers hsm");
        std::fs::write(folder.join("gnupg-pkcs11-scd.conf"), daemon).expect("a file");
        Self { token, folder }
    }

    fn with(&self, program: Program) -> Program {
        program.env("GNUPGHOME", &self.folder).env("CLOUDHSM_PIN", self.token.pin())
    }

    /// `gpg`, which is known to wait for ever for a card that it does not find again.
    fn gpg(&self) -> Program {
        let gpg = self.with(self.token.program("timeout")).args(["60", "gpg", "--batch"]);
        gpg.dir(self.token.scratch().path())
    }

    fn end(&self) {
        self.with(self.token.program("gpgconf")).args(["--kill", "all"]).ok();
    }
}

impl Drop for Home<'_> {
    fn drop(&mut self) {
        let _ = self.with(self.token.program("gpgconf")).args(["--kill", "all"]).output();
    }
}
