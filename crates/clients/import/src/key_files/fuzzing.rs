//! The fuzz targets' way to the private readers of key files.

use std::path::Path;

use super::ber::BerElement;
use super::cursor::ByteCursor;
use super::java_object::JavaObject;
use super::kdf::WorkBudget;
use super::{KeyFileReader, Options, foreign};
use crate::Passwords;

/// Reads an element and all below it in every way. Returns whether it is BER.
#[must_use]
pub fn ber(bytes: &[u8]) -> bool {
    let Ok(root) = BerElement::parse(bytes) else { return false };
    let mut left = vec![root];
    while let Some(element) = left.pop() {
        let _ = (element.identifier(), element.number(), element.octets());
        left.extend(element.children().unwrap_or_default());
    }
    true
}

/// Whether this is a serialised Java object as in a JCEKS file. There, encryption keeps mutations from it.
#[must_use]
pub fn java_object(bytes: &[u8]) -> bool {
    JavaObject::read(&mut ByteCursor(bytes)).is_ok()
}

/// Reads a file's content as `import files` does. Returns whether it had a key or certificate that opened.
#[must_use]
pub fn key_file(file: &[u8], passwords: &mut Passwords) -> bool {
    let (options, path) =
        (Options { label: None, id: None, extractable: false }, Path::new("file"));
    let Ok(mut reader) = KeyFileReader::new(&options, passwords) else { return false };
    // A mutated iteration count must not look like a hang. This is enough for one round of bcrypt.
    reader.budget = WorkBudget(5_000);
    let _ = (reader.content(path, file), foreign::suspicion(path, file));
    reader.inventory.objects.iter().any(|object| object.refusal.is_none())
}
