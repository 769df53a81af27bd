//! OpenSSL with the provider, set up as the manual says.

use std::path::{Path, PathBuf};

use crate::release;

/// The blocks of code in a page of the manual that are marked with this language.
///
/// # Panics
/// If there is no such page, or no such block.
#[must_use]
pub fn manual_blocks(page: &str, language: &str) -> Vec<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/manual").join(page);
    let text = std::fs::read_to_string(&path).expect("a page of the manual");
    let begin = format!("```{language}\n");
    let blocks = text.split(&begin).skip(1).filter_map(|rest| rest.split_once("```\n"));
    let blocks: Vec<String> = blocks.map(|(block, _)| block.to_owned()).collect();
    assert!(!blocks.is_empty(), "{} has no block of {language}", path.display());
    blocks
}

/// openssl.cnf with the provider, as the manual has it, in this folder.
///
/// # Panics
/// If it can't be written.
#[must_use]
pub fn provider_configuration(folder: &Path) -> PathBuf {
    let text = &manual_blocks("use/openssl.md", "ini")[0];
    let path = folder.join("cloudhsm.cnf");
    let text = text.replace("/path/to", &release().display().to_string());
    std::fs::write(&path, text).expect("a configuration");
    path
}

/// Kinds of key pairs, by the words that `cloudhsm-cli` makes them with.
pub const RSA_2048: &str = "rsa --modulus-size-bits 2048 --public-exponent 65537";
/// A pair on P-256.
pub const P256: &str = "ec --curve prime256v1";
