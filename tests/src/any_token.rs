//! A token as foreign programs meet it, whichever personality it has.

use crate::{LocalToken, Program, Region, Scratch, USER_PIN, manual_blocks, release};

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

    /// The block of code on the manual's page on programs that has these words, with the module where it was
    /// built and the token's PIN.
    ///
    /// # Panics
    /// If there is none.
    fn manual(&self, language: &str, words: &str) -> String {
        let blocks = manual_blocks("clients.md", language);
        let block = blocks.iter().find(|block| block.contains(words)).expect(words);
        block
            .replace("/usr/lib/strongroom", &release().display().to_string())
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
        USER_PIN
    }

    fn scratch(&self) -> &Scratch {
        &self.scratch
    }
}
