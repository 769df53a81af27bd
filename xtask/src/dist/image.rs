//! The container image, as an OCI archive: it runs a region for CI, or a server. It is made of plain files, so that
//! no container engine is needed (<https://github.com/opencontainers/image-spec>, `image-layout.md`).
//!
//! One layer has the program, the C library's files that it is linked with, and CA certificates: no shell, no packages.
//! The C library comes from the build machine, or with `--all` from the toolchain.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{DOCUMENTS, Platform, VERSION, at, sbom, tar, time};
use crate::build::LINKS;
use crate::run::{Result, entries, make, run, stdout_of, write};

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

/// The image of one architecture.
pub(super) struct Image {
    archive: PathBuf,
    /// Its manifest's entry in an index, without the braces.
    descriptor: String,
}

/// Writes one architecture's archive; `copyright` is the text of all licences.
pub(super) fn pack(platform: &Platform, copyright: &str) -> Result<Image> {
    let (folder, time) = (&platform.output, time()?);
    let root = folder.join("image");
    lay_out(platform, &root, copyright)?;
    let layout = make(&folder.join("oci"))?;
    let blobs = make(&layout.join("blobs/sha256"))?;

    let layer = folder.join("layer.tar");
    let pack = |how: &str, owner: u32, what: &[&str]| {
        run(tar(owner)?.arg("-C").arg(&root).arg(how).arg(&layer).args(what))
    };
    pack("-cf", 0, &["usr", "lib", "lib64", "etc", "tmp"])?;
    pack("-rf", 0, &["--no-recursion", "var", "var/backups", "var/lib"])?;
    pack("-rf", USER, &USER_FOLDERS)?;
    let unpacked = digest(&layer)?;
    run(Command::new("gzip").arg(platform.gzip_options()).arg(&layer))?;
    let layer = keep(&blobs, &folder.join("layer.tar.gz"))?;

    let created = stdout_of(Command::new("date").args([
        "-u",
        "+%Y-%m-%dT%H:%M:%SZ",
        "-d",
        &format!("@{time}"),
    ]))?;
    let architecture = platform.debian_architecture();
    let settings = CONFIG.replace("@VERSION@", VERSION);
    let config = format!(
        r#"{{"created":"{created}","architecture":"{architecture}","os":"linux","config":{settings},
"rootfs":{{"type":"layers","diff_ids":["sha256:{unpacked}"]}}}}"#
    );
    let config = blob(&blobs, folder, &config)?;
    let (layer, size) = layer;
    let manifest = format!(
        r#"{{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json",
"config":{{{}}},"layers":[{{"mediaType":"application/vnd.oci.image.layer.v1.tar+gzip",
"digest":"sha256:{layer}","size":{size}}}]}}"#,
        descriptor("config.v1", &config)
    );
    let manifest = blob(&blobs, folder, &manifest)?;
    // `docker load` needs this before version 25.
    let for_docker = format!(
        r#"[{{"Config":"blobs/sha256/{}","RepoTags":["strongroom:{VERSION}"],"Layers":["blobs/sha256/{layer}"]}}]"#,
        config.0
    );
    write(&layout.join("manifest.json"), &for_docker)?;
    let descriptor = format!(
        r#"{},"platform":{{"architecture":"{architecture}","os":"linux"}}"#,
        descriptor("manifest.v1", &manifest)
    );
    let archive = folder.join(format!("strongroom-{VERSION}-image-{architecture}.tar"));
    pack_layout(&layout, &descriptor, &archive)?;
    fs::remove_dir_all(&root).map_err(at(&root))?;
    Ok(Image { archive, descriptor })
}

/// Writes an archive with one index of all the images, from which an engine takes that of its architecture.
pub(super) fn pack_index(folder: &Path, images: &[Image]) -> Result {
    let layout = make(&folder.join("oci"))?;
    for image in images {
        run(Command::new("tar")
            .arg("-C")
            .arg(&layout)
            .arg("-xf")
            .arg(&image.archive)
            .arg("blobs"))?;
    }
    let manifests: Vec<_> = images.iter().map(|image| image.descriptor.as_str()).collect();
    let index = blob(&layout.join("blobs/sha256"), folder, &index(&manifests))?;
    let archive = folder.join(format!("strongroom-{VERSION}-image.tar"));
    pack_layout(&layout, &descriptor("index.v1", &index), &archive)
}

/// Gives the described blob the image's name, packs the layout, and removes it.
fn pack_layout(layout: &Path, descriptor: &str, archive: &Path) -> Result {
    // The second name is the one that `docker load` gives it.
    let named = format!(
        r#"{descriptor},"annotations":{{"org.opencontainers.image.ref.name":"{VERSION}","io.containerd.image.name":"docker.io/library/strongroom:{VERSION}"}}"#
    );
    write(&layout.join("index.json"), &index(&[&named]))?;
    write(&layout.join("oci-layout"), r#"{"imageLayoutVersion":"1.0.0"}"#)?;
    let files = entries(layout)?;
    let names = files.iter().filter_map(|file| file.file_name());
    run(tar(0)?
        .arg("--mode=u=rwX,go=rX")
        .arg("-C")
        .arg(layout)
        .arg("-cf")
        .arg(archive)
        .args(names))?;
    fs::remove_dir_all(layout).map_err(at(layout))
}

fn index(descriptors: &[&str]) -> String {
    let manifests = descriptors.join("},{");
    format!(
        r#"{{"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","manifests":[{{{manifests}}}]}}"#
    )
}

/// The members of an object that refers to a blob.
fn descriptor(kind: &str, (digest, size): &(String, u64)) -> String {
    format!(
        r#""mediaType":"application/vnd.oci.image.{kind}+json","digest":"sha256:{digest}","size":{size}"#
    )
}

/// Lays out the container's files.
fn lay_out(platform: &Platform, root: &Path, copyright: &str) -> Result {
    let bin = make(&root.join("usr/bin"))?;
    platform.strip(&platform.release.join("strongroom"), &bin.join("strongroom"))?;
    for link in LINKS {
        let link = bin.join(link);
        symlink("strongroom", &link).map_err(at(&link))?;
    }
    for (library, place) in platform.system_libraries()? {
        let place = root.join(place);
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
        &sbom::text(&platform.selection(&["strongroom"]))?,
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
