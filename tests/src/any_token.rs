//! A token as foreign programs meet it, whichever personality it has.

use std::path::PathBuf;

use crate::{
    LocalToken, Program, Region, Scratch, manual_blocks, pkcs11_engine, provider_configuration,
    release,
};

/// The path of libp11's engine that the manual prints.
const ENGINE_IN_MANUAL: &str = "/usr/lib/x86_64-linux-gnu/engines-3/pkcs11.so";

/// Makes three tests of a function that takes a [`Token`]: on three HSMs, and on a local HSM of each personality. All have
/// the label `hsm1`. The first is an extended test. The third is a long form, because the first has its personality and
/// the second its link.
#[macro_export]
macro_rules! on_every_token {
    ($($(#[$attribute:meta])* $test:ident),+ $(,)?) => {$(
        mod $test {
            #[test]
            $(#[$attribute])*
            fn on_a_cluster() {
                if !$crate::extended() {
                    return $crate::skip("an extended test: cargo xtask test --extended");
                }
                super::$test(&$crate::Region::cluster("three", 3));
            }

            #[test]
            $(#[$attribute])*
            fn on_a_token() {
                super::$test(&$crate::LocalToken::initialised("hsm1"));
            }

            #[test]
            $(#[$attribute])*
            fn on_a_local_cloudhsm() {
                if !$crate::full() {
                    return $crate::skip("a long form: cargo xtask test --full");
                }
                super::$test(&$crate::LocalToken::cloudhsm("hsm1"));
            }
        }
    )+};
}

/// Something that PKCS#11 programs can log in to.
pub trait Token {
    /// A program that finds the token.
    fn program(&self, name: &str) -> Program;
    /// `pkcs11-tool`, logged in as the user.
    fn tool(&self) -> Program;
    /// The user's PIN.
    fn pin(&self) -> &str;
    /// Files of the test.
    fn scratch(&self) -> &Scratch;

    /// Whether its personality is `cloudhsm`.
    fn is_cloudhsm(&self) -> bool {
        self.pin().contains(':')
    }

    /// A PIN of the right form, with the wrong password.
    fn wrong_pin(&self) -> String {
        let (most, _) = self.pin().split_at(self.pin().len() - 1);
        format!("{most}#")
    }

    /// `openssl` with the provider.
    fn openssl(&self) -> Program {
        let folder = self.scratch().path();
        self.program("openssl")
            .env("OPENSSL_CONF", provider_configuration(folder))
            .env("CLOUDHSM_PIN", self.pin())
            .dir(folder)
    }

    /// Makes a key pair in the HSM, and a file that refers to it.
    fn key_file(&self, label: &str, kind: &str) -> PathBuf {
        let path = self.scratch().file(&format!("{label}.key"));
        let pin = [if self.is_cloudhsm() { "" } else { "user:" }, self.pin()].concat();
        let cli = |line: &str| {
            let cli = self.program("cloudhsm-cli").env("CLOUDHSM_ROLE", "crypto-user");
            cli.env("CLOUDHSM_PIN", &pin).args(line.split(' ')).ok();
        };
        cli(&format!(
            "key generate-asymmetric-pair {kind} --public-label {label} --private-label {label} \
             --public-attributes verify=true encrypt=true --private-attributes sign=true decrypt=true"
        ));
        cli(&format!(
            "key generate-file --encoding reference-pem --path {} --filter attr.class=private-key \
             attr.label={label}",
            path.display()
        ));
        path
    }

    /// Makes sure that it has the key pairs with which `up` starts a region.
    fn add_example_keys(&self) {}

    /// The block of code on the manual's page on programs that has these words, with the module where it was
    /// built and the token's PIN.
    ///
    /// # Panics
    /// If there is none.
    fn manual(&self, language: &str, phrase: &str) -> String {
        let blocks = manual_blocks("use/clients.md", language);
        let block = blocks.iter().find(|block| block.contains(phrase)).expect(phrase);
        block
            .replace("/usr/lib/strongroom", &release().display().to_string())
            .replace(ENGINE_IN_MANUAL, &pkcs11_engine().display().to_string())
            .replace("crypto_user:password", self.pin())
    }

    /// Commands as a person's shell runs them, in the test's folder.
    fn shell(&self, commands: &str) -> Program {
        self.program("sh")
            .env("CLOUDHSM_PIN", self.pin())
            .dir(self.scratch().path())
            .args(["-e", "-c", commands])
    }
}

impl Token for Region {
    fn program(&self, name: &str) -> Program {
        self.program(name)
    }

    fn tool(&self) -> Program {
        self.pkcs11_tool()
    }

    fn pin(&self) -> &str {
        self.variable("CLOUDHSM_PIN")
    }

    fn scratch(&self) -> &Scratch {
        &self.scratch
    }
}

impl Token for LocalToken {
    fn program(&self, name: &str) -> Program {
        self.program(name)
    }

    fn tool(&self) -> Program {
        self.logged_in()
    }

    fn pin(&self) -> &str {
        self.pin
    }

    fn add_example_keys(&self) {
        let pairs =
            [("rsa:2048", "02", "example-rsa-2048"), ("EC:prime256v1", "03", "example-p-256")];
        for (kind, id, label) in pairs {
            self.logged_in()
                .args(["--keypairgen", "--key-type", kind, "--id", id, "--label", label])
                .ok();
        }
    }

    fn scratch(&self) -> &Scratch {
        &self.scratch
    }
}
