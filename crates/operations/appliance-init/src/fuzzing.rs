//! Entry points for the fuzz targets: the disk outside the volume.

/// The sealed key in one of the disk's blocks. `None` if the block is blank or damaged.
#[must_use]
pub fn sealed_key(block: &[u8]) -> Option<Vec<u8>> {
    crate::disk::parse_seal(block).ok().flatten()
}
