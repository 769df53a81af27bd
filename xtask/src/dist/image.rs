//! The container image, as an OCI archive: it runs a region for CI, or a server. It is made of plain files, so that
//! no container engine is needed (<https://github.com/opencontainers/image-spec>, `image-layout.md`).
//!
//! One layer has the program, the C library's files that it is linked with, and CA certificates: no shell, no packages.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{DOCUMENTS, VERSION, at, make, sbom, write};
use crate::build::LINKS;
use crate::run::{Result, entries, release, run, stdout_of};

/// What an engine runs, and how. The tests' container runner reads the same file.
const CONFIG: &str = include_str!("image-config.json");
/// The user of [`CONFIG`].
const USER: u32 = 65532;
/// The region's folder in the image: a volume.
const REGION: &str = "region";
/// The user's folders. A new named volume takes its owner and mode from the folder that it is mounted on.
const USER_FOLDERS: [&str; 3] = [REGION, "var/backups/strongroom", "var/lib/strongroom-server"];
/// Mozilla's roots, in Debian's `ca-certificates`. The machine's own bundle may also have private CAs.
const CA_CERTIFICATES: &str = "/usr/share/ca-certificates/mozilla";
const CA_LICENCE: &str = "/usr/share/doc/ca-certificates/copyright";

/// Writes the archive into `folder`; `time` is the commit's, `copyright` the text of all licences.
pub(super) fn pack(folder: &Path, time: &str, copyright: &str) -> Result {
    let root = folder.join("image");
    lay_out(&root, copyright)?;
    let layout = make(&folder.join("oci"))?;
    let blobs = make(&layout.join("blobs/sha256"))?;

    let tar = folder.join("layer.tar");
    let pack = |how: &str, owner: u32, what: &[&str]| {
        run(Command::new("tar")
            .args(["--sort=name", "--numeric-owner", "--format=gnu", &format!("--mtime=@{time}")])
            .args([format!("--owner={owner}"), format!("--group={owner}")])
            .arg("-C")
            .arg(&root)
            .arg(how)
            .arg(&tar)
            .args(what))
    };
    pack("-cf", 0, &["usr", "lib", "lib64", "etc", "tmp"])?;
    pack("-rf", 0, &["--no-recursion", "var", "var/backups", "var/lib"])?;
    pack("-rf", USER, &USER_FOLDERS)?;
    let unpacked = digest(&tar)?;
    run(Command::new("gzip").arg("-n").arg(&tar))?;
    let layer = keep(&blobs, &folder.join("layer.tar.gz"))?;

    let created = stdout_of(Command::new("date").args([
        "-u",
        "+%Y-%m-%dT%H:%M:%SZ",
        "-d",
        &format!("@{time}"),
    ]))?;
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let settings = CONFIG.replace("@VERSION@", VERSION);
    let config = format!(
        r#"{{"created":"{created}","architecture":"{architecture}","os":"linux","config":{settings},
"rootfs":{{"type":"layers","diff_ids":["sha256:{unpacked}"]}}}}"#
    );
    let config = blob(&blobs, folder, &config)?;
    let of = |kind: &str, (digest, size): &(String, u64)| {
        format!(
            r#""mediaType":"application/vnd.oci.image.{kind}+json","digest":"sha256:{digest}","size":{size}"#
        )
    };
    let (layer, size) = layer;
    let manifest = format!(
        r#"{{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json",
"config":{{{}}},"layers":[{{"mediaType":"application/vnd.oci.image.layer.v1.tar+gzip",
"digest":"sha256:{layer}","size":{size}}}]}}"#,
        of("config.v1", &config)
    );
    let manifest = blob(&blobs, folder, &manifest)?;
    // `docker load` needs this before version 25.
    let for_docker = format!(
        r#"[{{"Config":"blobs/sha256/{}","RepoTags":["strongroom:{VERSION}"],"Layers":["blobs/sha256/{layer}"]}}]"#,
        config.0
    );
    write(&layout.join("manifest.json"), &for_docker)?;
    // The second name is the one that `docker load` gives it.
    let names = format!(
        r#""org.opencontainers.image.ref.name":"{VERSION}","io.containerd.image.name":"docker.io/library/strongroom:{VERSION}""#
    );
    let index = format!(
        r#"{{"schemaVersion":2,"manifests":[{{{},"annotations":{{{names}}}}}]}}"#,
        of("manifest.v1", &manifest)
    );
    write(&layout.join("index.json"), &index)?;
    write(&layout.join("oci-layout"), r#"{"imageLayoutVersion":"1.0.0"}"#)?;

    let archive = format!("strongroom-{VERSION}-image-{architecture}.tar");
    run(Command::new("tar")
        .args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--format=gnu"])
        .arg(format!("--mtime=@{time}"))
        .arg("-C")
        .arg(&layout)
        .arg("-cf")
        .arg(folder.join(archive))
        .args(["blobs", "index.json", "manifest.json", "oci-layout"]))?;
    fs::remove_dir_all(&layout).map_err(at(&layout))?;
    fs::remove_dir_all(&root).map_err(at(&root))
}

/// Lays out the container's files.
fn lay_out(root: &Path, copyright: &str) -> Result {
    let bin = make(&root.join("usr/bin"))?;
    let program = release().join("strongroom");
    run(Command::new("strip").arg("-o").arg(bin.join("strongroom")).arg(&program))?;
    for link in LINKS {
        let link = bin.join(link);
        symlink("strongroom", &link).map_err(at(&link))?;
    }
    for library in linked(&[&program, &release().join(crate::build::MODULE)])? {
        let place = root.join(library.strip_prefix("/").unwrap_or(&library));
        make(place.parent().unwrap_or(root))?;
        fs::copy(&library, &place).map_err(at(&library))?;
    }
    // The loader must be at the path that the program names, even if this machine has it elsewhere.
    for folder in ["lib", "lib64", "tmp"].into_iter().chain(USER_FOLDERS) {
        make(&root.join(folder))?;
    }
    let users = format!("root:x:0:0::/:/\nstrongroom:x:{USER}:{USER}::/{REGION}:/\n");
    write(&make(&root.join("etc"))?.join("passwd"), &users)?;
    write(&root.join("etc/nsswitch.conf"), "hosts: files dns\n")?;
    add_ca_certificates(root)?;
    write(&make(&root.join("usr").join(DOCUMENTS))?.join("copyright"), copyright)?;
    write(
        &root.join("usr").join(DOCUMENTS).join(sbom::FILE),
        &sbom::text(&["--package", "strongroom"])?,
    )?;
    run(Command::new("chmod").args(["-R", "u=rwX,go=rX"]).arg(root))?;
    run(Command::new("chmod").arg("0700").args(USER_FOLDERS).current_dir(root))?;
    run(Command::new("chmod").arg("1777").arg(root.join("tmp")))
}

/// Writes the roots that S3, STS and OTLP over https are verified with, and their licence.
fn add_ca_certificates(root: &Path) -> Result {
    let files = entries(Path::new(CA_CERTIFICATES))
        .map_err(|e| format!("{e}: the image needs Debian's package ca-certificates"))?;
    let mut bundle = String::new();
    for file in files {
        bundle += fs::read_to_string(&file).map_err(at(&file))?.trim_end();
        bundle.push('\n');
    }
    write(&make(&root.join("etc/ssl/certs"))?.join("ca-certificates.crt"), &bundle)?;
    let licence = make(&root.join("usr/share/doc/ca-certificates"))?.join("copyright");
    fs::copy(CA_LICENCE, licence).map(drop).map_err(at(Path::new(CA_LICENCE)))
}

/// The paths of the programs' shared libraries and loader.
fn linked(programs: &[&Path]) -> Result<BTreeSet<PathBuf>> {
    let output = stdout_of(Command::new("ldd").args(programs))?;
    let paths =
        output.split_whitespace().filter(|word| word.starts_with('/') && !word.ends_with(':'));
    Ok(paths.map(PathBuf::from).collect())
}

/// Stores a text as a blob, and returns its digest and size.
fn blob(blobs: &Path, folder: &Path, text: &str) -> Result<(String, u64)> {
    let file = folder.join("blob");
    write(&file, text)?;
    keep(blobs, &file)
}

/// Moves a file to the blobs, under its digest.
fn keep(blobs: &Path, file: &Path) -> Result<(String, u64)> {
    let (digest, size) = (digest(file)?, fs::metadata(file).map_err(at(file))?.len());
    fs::rename(file, blobs.join(&digest)).map_err(at(file))?;
    Ok((digest, size))
}

/// SHA-256, in hexadecimal digits.
fn digest(file: &Path) -> Result<String> {
    let output = stdout_of(Command::new("sha256sum").arg(file))?;
    Ok(output.split(' ').next().unwrap_or_default().to_owned())
}
