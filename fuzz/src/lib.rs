//! Fuzz targets: one for every decoder of bytes that somebody else can choose.
//!
//! A target is a function that takes any bytes and must return. The same function is replayed over
//! its seeds, its corpus (`fuzz/corpus/NAME`) and thousands of mutations of them in the ordinary test run, driven
//! for longer by the `strongroom-fuzz` program, and guided by coverage under libFuzzer:
//! `cargo xtask fuzz`.

#![forbid(unsafe_code)]

mod certificates;
mod der;
mod disk;
mod fixed;
mod hsm;
mod input;
pub mod minimised;
mod mutate;
mod targets;

pub use mutate::Mutator;
pub use targets::{TARGETS, Target};

use std::path::{Path, PathBuf};

fn corpus_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus")
}

/// A target's corpus: its seeds, and the cases of `fuzz/corpus/NAME` that once failed, in the order of their names.
/// What libFuzzer has found is in [`minimised`].
///
/// # Panics
/// If a stored case can't be read.
#[must_use]
pub fn corpus(target: &Target) -> Vec<Vec<u8>> {
    let mut cases = (target.seeds)();
    let folder = corpus_dir().join(target.name);
    if let Ok(entries) = std::fs::read_dir(folder) {
        let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
        paths.sort();
        cases.extend(paths.iter().map(|path| std::fs::read(path).expect("a kept case")));
    }
    cases
}
