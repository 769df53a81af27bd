//! A layer for AWS Lambda, which unpacks it into `/opt`: the client libraries, without the program.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use super::{DOCUMENTS, VERSION, at, entries, licences, make, newest_glibc, sbom, write, zip};
use crate::build::{MODULE, PROVIDER};
use crate::java::{self, JAR};
use crate::run::{Result, release, root, run};

const PACKAGES: &[&str] =
    &["-p", "strongroom-pkcs11", "-p", "strongroom-ossl", "-p", "strongroom-jce"];

const LIBRARIES: [&str; 3] = [MODULE, PROVIDER, java::LIBRARY];

/// Amazon Linux 2023 has glibc 2.34.
const GLIBC_MINOR_MAX: u32 = 34;

/// Packs the built files, and returns the layer's path.
pub(crate) fn pack() -> Result<PathBuf> {
    let folder = root().join("target/dist");
    let tree = folder.join("lambda");
    let needed = newest_glibc(LIBRARIES.map(|file| release().join(file)))?;
    if needed > GLIBC_MINOR_MAX {
        eprintln!(
            "xtask: the layer needs glibc 2.{needed}, and will NOT load on Amazon Linux 2023: build it on Debian 12"
        );
    }
    for file in LIBRARIES {
        let target = make(&tree.join("lib"))?.join(file);
        run(Command::new("strip").arg("-o").arg(target).arg(release().join(file)))?;
    }
    // Without a JDK there is no jar, and the build has said so.
    if release().join(JAR).exists() {
        java::bare_jar(&release(), &make(&tree.join("java/lib"))?.join(JAR))?;
    }
    let settings = root().join("deploy/lambda/openssl.cnf");
    run(Command::new("cp").arg(settings).arg(make(&tree.join("etc/strongroom"))?))?;
    let documents = make(&tree.join(DOCUMENTS))?;
    write(&documents.join("copyright"), &licences::text(PACKAGES)?)?;
    write(&documents.join(sbom::FILE), &sbom::text(PACKAGES)?)?;

    let layer = folder.join(format!("strongroom-{VERSION}-lambda-{}.zip", std::env::consts::ARCH));
    zip(&layer, &entries(&tree)?)?;
    fs::remove_dir_all(&tree).map_err(at(&tree))?;
    Ok(layer)
}
