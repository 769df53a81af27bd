//! The product's packages: a Debian package and a tar archive, in `target/dist`.
//!
//! Both are made of one folder that is laid out as `/usr` will be. The same commit
//! gives the same bytes: times are the commit's, owners and orders are fixed.

mod image;
pub(crate) mod lambda;
mod licences;
pub(crate) mod reproduce;
mod sbom;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::build::{
    self, FOR_WINDOWS, LINKS, MODULE, PROVIDER, SOFTHSM2_MODULE, SOFTHSM2_UTIL, WINDOWS,
};
use crate::debian;
use crate::java::JAR;
use crate::run::{Result, at, entries, release, root, run, stdout_of};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The built files and their destinations. The program finds the module there.
const BUILT: &[(&str, &str)] = &[
    ("strongroom", "bin"),
    (MODULE, "lib/strongroom"),
    (SOFTHSM2_MODULE, "lib/strongroom"),
    (PROVIDER, "lib/strongroom"),
];

/// Files copied from the repository.
const TAKEN: &[(&str, &str)] = &[
    ("include/cloudhsm_pkcs11_vendor_defs.h", "include/strongroom"),
    ("include/strongroom_pkcs11.h", "include/strongroom"),
    ("deploy/systemd/strongroom.service", "lib/systemd/system"),
    ("deploy/systemd/strongroom-control.service", "lib/systemd/system"),
    ("deploy/systemd/strongroom-host.service", "lib/systemd/system"),
    ("deploy/systemd/strongroom-kms.service", "lib/systemd/system"),
    ("deploy/systemd/strongroom-server.service", "lib/systemd/system"),
    ("deploy/p11-kit/strongroom-softhsm2.module", "share/strongroom"),
    ("deploy/monitoring", "share/doc/strongroom/deploy"),
    ("README.md", DOCUMENTS),
    ("ARCHITECTURE.md", DOCUMENTS),
    ("SECURITY.md", DOCUMENTS),
    ("CHANGELOG.md", DOCUMENTS),
    ("docs", DOCUMENTS),
    ("proto", DOCUMENTS),
];

/// Each shell, and the directory and name under which it looks for our completion script.
const COMPLETIONS: [(&str, &str, &str); 3] = [
    ("bash", "share/bash-completion/completions", "strongroom"),
    ("zsh", "share/zsh/vendor-completions", "_strongroom"),
    ("fish", "share/fish/vendor_completions.d", "strongroom.fish"),
];

/// The crates of the Debian package and the archive, for `cargo tree`.
const PACKAGES: &[&str] = &["--package", "strongroom", "--package", "strongroom-jce"];

const DOCUMENTS: &str = "share/doc/strongroom";

/// A link that has too common a name for a system's `bin`: `strongroom configure` does the same.
const NOT_ON_PATH: &str = "configure";

/// Builds and packs. Each option adds a package.
pub(crate) fn dist(arguments: &[String]) -> Result {
    let options = ["--image", "--lambda", "--windows"];
    if let Some(other) = arguments.iter().find(|option| !options.contains(&option.as_str())) {
        return Err(format!("dist takes {}, and not {other}", options.join(", ")));
    }
    let [image, layer, windows] = options.map(|option| arguments.iter().any(|a| a == option));
    if windows {
        debian::require(debian::FOR_WINDOWS)?;
    }
    build::all()?;
    pack(image)?;
    if layer {
        lambda::pack()?;
    }
    if windows {
        build::windows()?;
        pack_for_windows()?;
    }
    Ok(())
}

/// Packs the built files, into a container image too if `image` is set.
pub(crate) fn pack(image: bool) -> Result {
    let folder = root().join("target/dist");
    if folder.exists() {
        fs::remove_dir_all(&folder).map_err(at(&folder))?;
    }
    let name = format!("strongroom-{VERSION}");
    let tree = folder.join(&name);
    let copyright = licences::text(PACKAGES)?;
    lay_out(&tree, &copyright)?;
    let time = time()?;
    if image {
        image::pack(&folder, &time, &copyright)?;
    }

    let archive = format!("{name}-{}-{}.tar.gz", std::env::consts::OS, std::env::consts::ARCH);
    run(Command::new("tar")
        .args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--format=gnu"])
        .arg(format!("--mtime=@{time}"))
        .args(["--use-compress-program", "gzip -n", "-cf", &archive, &name])
        .current_dir(&folder))?;
    pack_for_debian(&folder, &tree, &time)?;
    fs::remove_dir_all(&tree).map_err(at(&tree))
}

/// Packs the files for Windows, with their manual page.
fn pack_for_windows() -> Result {
    let folder = root().join("target/dist");
    let name = format!("strongroom-{VERSION}-windows-x86_64");
    let tree = make(&folder.join(&name))?;
    for file in FOR_WINDOWS {
        let from = build::windows_release().join(file);
        run(Command::new("x86_64-w64-mingw32-strip").arg("-o").arg(tree.join(file)).arg(from))?;
    }
    run(Command::new("cp").arg(root().join("docs/manual/cng.md")).arg(&tree))?;
    let packages = ["--package", "strongroom-ksp", "--target", WINDOWS];
    write(&tree.join("copyright"), &licences::text(&packages)?)?;
    write(&tree.join(sbom::FILE), &sbom::text(&packages)?)?;
    zip(&folder.join(format!("{name}.zip")), std::slice::from_ref(&tree))?;
    fs::remove_dir_all(&tree).map_err(at(&tree))
}

/// Packs folders under their last names, with fixed times and modes.
fn zip(archive: &Path, folders: &[PathBuf]) -> Result {
    let date = format!("--date=@{}", time()?);
    run(Command::new("chmod").args(["-R", "u=rwX,go=rX"]).args(folders))?;
    run(Command::new("find").args(folders).args(["-exec", "touch", &date, "{}", "+"]))?;
    run(Command::new("python3")
        .args(["-m", "zipfile", "-c"])
        .arg(archive)
        .args(folders)
        .env("TZ", "UTC"))
}

/// Lays out the folder that becomes `/usr`. It works in any other place too.
fn lay_out(tree: &Path, copyright: &str) -> Result {
    for (file, place) in BUILT {
        // Keep function names for crash reports; line tables are not built.
        let target = make(&tree.join(place))?.join(file);
        run(Command::new("cp").arg(release().join(file)).arg(target))?;
    }
    // Without a JDK there is no jar, and the build has said so.
    let jar = release().join(JAR);
    if jar.exists() {
        run(Command::new("cp").arg(jar).arg(make(&tree.join("share/java"))?))?;
    }
    for (file, place) in TAKEN {
        run(Command::new("cp").arg("-r").arg(root().join(file)).arg(make(&tree.join(place))?))?;
    }
    for link in LINKS.into_iter().filter(|link| *link != NOT_ON_PATH) {
        build::link("strongroom", &tree.join("bin").join(link))?;
    }
    build::link("../../../bin/strongroom", &tree.join("lib/strongroom").join(SOFTHSM2_UTIL))?;
    write(&tree.join(DOCUMENTS).join("copyright"), copyright)?;
    write(&tree.join(DOCUMENTS).join(sbom::FILE), &sbom::text(PACKAGES)?)?;
    add_man_pages_and_completions(tree)?;
    // Don't depend on the umask.
    run(Command::new("chmod").args(["-R", "u=rwX,go=rX"]).arg(tree))
}

/// Has the program write its man pages and its completion scripts.
fn add_man_pages_and_completions(tree: &Path) -> Result {
    let strongroom = || Command::new(release().join("strongroom"));
    let pages = make(&tree.join("share/man/man1"))?;
    run(strongroom().arg("man-pages").arg(&pages))?;
    // Without -n, gzip stores each file's time.
    run(Command::new("gzip").arg("-9nr").arg(&pages))?;
    for (shell, directory, file) in COMPLETIONS {
        let script = stdout_of(strongroom().args(["completions", shell]))? + "\n";
        write(&make(&tree.join(directory))?.join(file), &script)?;
    }
    Ok(())
}

/// The Debian package, by Debian's own tool.
fn pack_for_debian(folder: &Path, tree: &Path, time: &str) -> Result {
    let package = folder.join("debian");
    run(Command::new("cp").arg("-a").arg(tree).arg(make(&package)?.join("usr")))?;
    let architecture = stdout_of(Command::new("dpkg").arg("--print-architecture"))?;
    let size = stdout_of(Command::new("du").args(["-k", "-s", "--apparent-size"]).arg(&package))?;
    let glibc = newest_glibc(BUILT.iter().map(|(file, place)| tree.join(place).join(file)))?;
    let values = [
        ("@VERSION@", VERSION.to_owned()),
        ("@ARCHITECTURE@", architecture.clone()),
        ("@SIZE@", size.split_whitespace().next().unwrap_or("0").to_owned()),
        ("@GLIBC@", format!("2.{glibc}")),
    ];
    let described = make(&package.join("DEBIAN"))?;
    for file in ["control", "postinst", "prerm", "postrm"] {
        let from = root().join("deploy/debian").join(file);
        let text = fs::read_to_string(&from).map_err(at(&from))?;
        let text = values.iter().fold(text, |text, (name, value)| text.replace(name, value));
        write(&described.join(file), &text)?;
    }
    let sums = "find usr -type f -print0 | LC_ALL=C sort -z | xargs -0 md5sum > DEBIAN/md5sums";
    run(Command::new("sh").args(["-c", sums]).current_dir(&package))?;
    run(Command::new("chmod").args(["-R", "u=rwX,go=rX"]).arg(&package))?;
    for script in ["postinst", "prerm", "postrm"] {
        run(Command::new("chmod").arg("0755").arg(described.join(script)))?;
    }
    run(Command::new("dpkg-deb")
        .args(["--root-owner-group", "-Zgzip", "--build"])
        .arg(&package)
        .arg(folder.join(format!("strongroom_{VERSION}_{architecture}.deb")))
        .env("SOURCE_DATE_EPOCH", time))?;
    fs::remove_dir_all(&package).map_err(at(&package))
}

/// The newest minor version of glibc 2 that any symbol needs.
fn newest_glibc(files: impl IntoIterator<Item = PathBuf>) -> Result<u32> {
    const MARK: &[u8] = b"GLIBC_2.";
    let mut newest = 0;
    for path in files {
        let bytes = fs::read(&path).map_err(at(&path))?;
        for place in bytes.windows(MARK.len()).enumerate().filter(|(_, found)| *found == MARK) {
            let digits = bytes[place.0 + MARK.len()..].iter().take_while(|b| b.is_ascii_digit());
            let minor = digits.fold(0_u32, |n, digit| n * 10 + u32::from(digit - b'0'));
            newest = newest.max(minor);
        }
    }
    Ok(newest)
}

/// The commit's time in seconds since 1970, or `SOURCE_DATE_EPOCH` outside a checkout.
fn time() -> Result<String> {
    if let Ok(time) = std::env::var("SOURCE_DATE_EPOCH") {
        return Ok(time);
    }
    stdout_of(Command::new("git").args(["log", "-1", "--format=%ct"]).current_dir(root()))
        .map_err(|e| format!("{e}\nset SOURCE_DATE_EPOCH where this is no git checkout"))
}

fn make(folder: &Path) -> Result<PathBuf> {
    fs::create_dir_all(folder).map_err(at(folder))?;
    Ok(folder.to_owned())
}

fn write(path: &Path, text: &str) -> Result {
    fs::write(path, text).map_err(at(path))
}
