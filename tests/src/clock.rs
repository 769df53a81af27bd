//! A wall clock that a test sets while programs run.

use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use crate::{Program, Scratch, clock_library};

/// The clock of all programs that have it preloaded, and of their children.
#[derive(Debug)]
pub struct AdjustableClock {
    library: PathBuf,
    offset_file: PathBuf,
}

impl AdjustableClock {
    /// A clock that is right.
    #[must_use]
    pub fn new(scratch: &Scratch) -> Self {
        Self { library: clock_library(scratch), offset_file: scratch.write("clock-offset", [0; 8]) }
    }

    /// Gives a program this clock.
    #[must_use]
    pub fn preload(&self, program: Program) -> Program {
        program.env("LD_PRELOAD", &self.library).env("CLOCK_FILE", &self.offset_file)
    }

    /// Sets the clock this far ahead of the true time.
    ///
    /// # Panics
    /// If the file can't be written.
    pub fn set_offset(&self, seconds: i64) {
        // In place: the programs have the file mapped.
        let file = std::fs::OpenOptions::new().write(true).open(&self.offset_file);
        file.and_then(|file| file.write_all_at(&seconds.to_ne_bytes(), 0)).expect("written");
    }
}
