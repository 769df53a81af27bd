//! The client libraries: those beside this program, else the ones that it carries.
//!
//! One file is the product. Copied alone to another machine, or made by `cargo install`, the program has no
//! libraries beside it; it then writes its own into the region's folder, and programs load them from there.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use crate::error::Error;
use crate::private_folder;
use crate::region::Region;

/// The PKCS#11 module.
const MODULE: &str = "libstrongroom_pkcs11.so";

/// Each library's file name, and its bytes from cargo's build (`build.rs`).
static CARRIED: [(&str, &[u8]); 2] = [
    (MODULE, include_bytes!(concat!(env!("OUT_DIR"), "/../../../deps/libstrongroom_pkcs11.so"))),
    (
        "cloudhsm.so",
        include_bytes!(concat!(env!("OUT_DIR"), "/../../../deps/libstrongroom_ossl.so")),
    ),
];

/// The PKCS#11 module that programs of this region load.
///
/// # Errors
/// If the region's folder can't be written.
pub(crate) fn module(region: &Region) -> Result<PathBuf, Error> {
    let program = std::env::current_exe().map_err(Error::io("finding this program"))?;
    let beside = program.parent().unwrap_or(Path::new("/"));
    // As built, and as a package lays them out.
    let places = [beside.join(MODULE), beside.join("../lib/strongroom").join(MODULE)];
    match places.iter().find_map(|place| place.canonicalize().ok()) {
        Some(module) => Ok(module),
        None => unpack(&region.libraries(), &program),
    }
}

/// Writes the libraries if they are missing or another version's; gives the module's place.
fn unpack(folder: &Path, program: &Path) -> Result<PathBuf, Error> {
    private_folder::make(folder)?;
    for (name, library) in CARRIED {
        let place = folder.join(name);
        if fs::read(&place).is_ok_and(|present| present == library) {
            continue;
        }
        // Replace it by renaming, so that a running program keeps the one that it has mapped.
        let fresh = folder.join(format!("{name}.{}", std::process::id()));
        fs::write(&fresh, library)
            .and_then(|()| fs::rename(&fresh, &place))
            .map_err(Error::file(&place))?;
    }
    // The module starts local HSMs with the program beside it.
    let link = folder.join("strongroom");
    if fs::read_link(&link).ok().as_deref() != Some(program) {
        match fs::remove_file(&link) {
            Err(e) if e.kind() != ErrorKind::NotFound => return Err(Error::file(&link)(e)),
            _ => symlink(program, &link).map_err(Error::file(&link))?,
        }
    }
    Ok(folder.join(MODULE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_library_of_another_version_is_replaced_and_one_that_is_the_same_is_left() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("lib");
        let module = unpack(&folder, Path::new("/usr/bin/strongroom")).unwrap();
        assert_eq!(module, folder.join(MODULE));
        let written = fs::metadata(&module).unwrap().modified().unwrap();
        fs::write(folder.join("cloudhsm.so"), "of another version").unwrap();

        unpack(&folder, Path::new("/opt/strongroom")).unwrap();
        for (name, library) in CARRIED {
            assert!(library.starts_with(b"\x7fELF"), "{name} was not built");
            assert!(fs::read(folder.join(name)).unwrap() == library, "{name}");
        }
        assert_eq!(fs::metadata(&module).unwrap().modified().unwrap(), written);
        assert_eq!(fs::read_link(folder.join("strongroom")).unwrap(), Path::new("/opt/strongroom"));
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 3);
    }
}
