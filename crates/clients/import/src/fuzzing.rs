//! Entry points for the fuzz targets: BER, key files, Java's objects, and SoftHSM2's object files.

pub use crate::key_files::fuzzing::{ber, java_object, key_file};

/// Whether this is the file of one of SoftHSM2's objects.
#[must_use]
pub fn softhsm2_object(file: &[u8]) -> bool {
    crate::softhsm2::object_file::parse(file).is_some()
}
