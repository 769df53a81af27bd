//! The product's packages: in `target/dist` those for this machine, in `target/dist-all` those for all platforms.
//!
//! The archive, the Debian package and the RPM are made of one folder that is laid out as `/usr` will be. The same
//! commit gives the same bytes: times are the commit's, owners and orders are fixed.

mod appliance;
mod deb;
mod image;
pub(crate) mod lambda;
mod licences;
mod platform;
pub(crate) mod reproduce;
mod rpm;
mod sbom;
pub(crate) mod toolchain;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(crate) use self::platform::Platform;
use self::platform::newest_glibc;
use self::toolchain::{ARCHITECTURES, CLIENT_TOOLS, Toolchain};
use crate::build::{
    self, FOR_WINDOWS, LINKS, MODULE, PROVIDER, SOFTHSM2_MODULE, SOFTHSM2_UTIL, WINDOWS,
};
use crate::java::{self, JAR};
use crate::run::{Result, at, clear, entries, make, root, run, stdout_of, write};
use crate::{book, debian};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The libraries' folder. The program finds the module there.
const LIBRARIES: &str = "lib/strongroom";

/// Files copied from the repository into both packages.
const TAKEN_FOR_CLIENTS: &[(&str, &str)] = &[
    ("include/cloudhsm_pkcs11_vendor_defs.h", "include/strongroom"),
    ("include/strongroom_pkcs11.h", "include/strongroom"),
    ("README.md", DOCUMENTS),
    ("ARCHITECTURE.md", DOCUMENTS),
    ("SECURITY.md", DOCUMENTS),
    ("CHANGELOG.md", DOCUMENTS),
    ("docs", DOCUMENTS),
];

/// Those that only the full package has.
const TAKEN: &[(&str, &str)] = &[
    ("deploy/systemd/strongroom.service", "lib/systemd/system"),
    ("deploy/systemd/strongroom-control.service", "lib/systemd/system"),
    ("deploy/systemd/strongroom-host.service", "lib/systemd/system"),
    ("deploy/systemd/strongroom-kmip.service", "lib/systemd/system"),
    ("deploy/systemd/strongroom-kms.service", "lib/systemd/system"),
    ("deploy/systemd/strongroom-server.service", "lib/systemd/system"),
    ("deploy/p11-kit/strongroom-softhsm2.module", "share/strongroom"),
    ("deploy/polkit/strongroom.rules", "share/polkit-1/rules.d"),
    ("deploy/compose", "share/doc/strongroom/deploy"),
    ("deploy/monitoring", "share/doc/strongroom/deploy"),
    ("proto", DOCUMENTS),
];

/// Each shell, and the directory and name under which it looks for our completion script.
const COMPLETIONS: [(&str, &str, &str); 3] = [
    ("bash", "share/bash-completion/completions", "strongroom"),
    ("zsh", "share/zsh/vendor-completions", "_strongroom"),
    ("fish", "share/fish/vendor_completions.d", "strongroom.fish"),
];

const DOCUMENTS: &str = "share/doc/strongroom";

/// A link that has too common a name for a system's `bin`: `strongroom configure` does the same.
const NOT_ON_PATH: &str = "configure";

/// The two packages that exist in each format. The client's has the libraries, headers and tools, and creates no user.
#[derive(Clone, Copy)]
enum Package {
    Full,
    /// The libraries and `cloudhsm-cli`, without servers or services.
    Client,
}

impl Package {
    fn name(self) -> &'static str {
        match self {
            Self::Full => "strongroom",
            Self::Client => "strongroom-client",
        }
    }

    /// The crates that it is built from.
    fn crates(self) -> &'static [&'static str] {
        match self {
            Self::Full => &["strongroom", "strongroom-jce"],
            Self::Client => {
                &[CLIENT_TOOLS, "strongroom-pkcs11", "strongroom-ossl", "strongroom-jce"]
            }
        }
    }

    /// Its program's name in the build, and in `bin`.
    fn program(self) -> (&'static str, &'static str) {
        match self {
            Self::Full => ("strongroom", "strongroom"),
            Self::Client => (CLIENT_TOOLS, "cloudhsm-cli"),
        }
    }

    fn libraries(self) -> &'static [&'static str] {
        match self {
            Self::Full => &[MODULE, SOFTHSM2_MODULE, PROVIDER, java::LIBRARY],
            // The module for SoftHSM2's users starts an HSM.
            Self::Client => &[MODULE, PROVIDER, java::LIBRARY],
        }
    }
}

/// A package's files for one platform, in the folder that becomes `/usr`. They work in any other place too.
struct Contents<'a> {
    package: Package,
    platform: &'a Platform,
    tree: PathBuf,
    /// The text of all licences.
    copyright: String,
}

impl<'a> Contents<'a> {
    fn lay_out(package: Package, platform: &'a Platform) -> Result<Self> {
        let tree = platform.output.join(format!("{}-{VERSION}", package.name()));
        // Keep function names for crash reports; line tables are not built.
        let (built, program) = package.program();
        let bin = make(&tree.join("bin"))?;
        run(Command::new("cp").arg(platform.release.join(built)).arg(bin.join(program)))?;
        for link in LINKS.into_iter().filter(|link| ![NOT_ON_PATH, program].contains(link)) {
            build::link(program, &bin.join(link))?;
        }
        let libraries = package.libraries().iter().map(|file| platform.release.join(file));
        run(Command::new("cp").args(libraries).arg(make(&tree.join(LIBRARIES))?))?;
        // Without a JDK there is no jar, and the build has said so.
        let jar = platform.host_release.join(JAR);
        if jar.exists() {
            run(Command::new("cp").arg(jar).arg(make(&tree.join("share/java"))?))?;
        }
        copy_from_repository(TAKEN_FOR_CLIENTS, &tree)?;
        if let Package::Full = package {
            copy_from_repository(TAKEN, &tree)?;
            build::link("../../../bin/strongroom", &tree.join(LIBRARIES).join(SOFTHSM2_UTIL))?;
            add_man_pages_and_completions(&platform.host_release.join("strongroom"), &tree)?;
        }
        let selection = platform.selection(package.crates());
        let mut copyright = licences::text(&selection)?;
        if platform.includes_site {
            book::build(&tree.join(DOCUMENTS).join("html"))?;
            copyright += &format!("\n{}\n{}", "=".repeat(80), book::LICENCES);
        }
        write(&tree.join(DOCUMENTS).join("copyright"), &copyright)?;
        write(&tree.join(DOCUMENTS).join(sbom::FILE), &sbom::text(&selection)?)?;
        // Don't depend on the umask.
        run(Command::new("chmod").args(["-R", "u=rwX,go=rX"]).arg(&tree))?;
        Ok(Self { package, platform, tree, copyright })
    }

    /// A template's text, with the versions of the product and of the C library that it needs.
    fn fill_in(&self, template: &Path) -> Result<String> {
        let files = self.package.libraries().iter().copied().chain([self.package.program().0]);
        let glibc = newest_glibc(files.map(|file| self.platform.release.join(file)))?;
        let text = fs::read_to_string(template).map_err(at(template))?;
        Ok(text.replace("@VERSION@", VERSION).replace("@GLIBC@", &format!("2.{glibc}")))
    }

    fn pack_archive(&self) -> Result {
        let name = format!("{}-{VERSION}", self.package.name());
        let archive = format!("{name}-linux-{}.tar.gz", self.platform.architecture);
        let gzip = format!("gzip {}", self.platform.gzip_options());
        run(tar(0)?
            .args(["--use-compress-program", &gzip, "-cf", &archive, &name])
            .current_dir(&self.platform.output))
    }

    fn remove(self) -> Result {
        fs::remove_dir_all(&self.tree).map_err(at(&self.tree))
    }
}

/// Builds and packs. Each option adds packages.
pub(crate) fn dist(arguments: &[String]) -> Result {
    if let [first, rest @ ..] = arguments
        && first == "--appliance"
    {
        return appliance::dist(rest);
    }
    let options = ["--image", "--lambda", "--windows", "--all"];
    if let Some(other) = arguments.iter().find(|option| !options.contains(&option.as_str())) {
        return Err(format!(
            "dist takes {}, or --appliance alone, and not {other}",
            options.join(", ")
        ));
    }
    let [image, layer, windows, all] = options.map(|option| arguments.iter().any(|a| a == option));
    if windows {
        debian::require(debian::FOR_WINDOWS)?;
    }
    if all {
        return all_platforms(windows);
    }
    build::all()?;
    let host = Platform::host();
    pack(&host, image)?;
    if layer {
        lambda::pack(&host)?;
    }
    if windows {
        pack_for_windows(&host.output)?;
    }
    Ok(())
}

/// Packs this machine's build, into a container image too if `image` is set.
pub(crate) fn pack(host: &Platform, image: bool) -> Result {
    clear(&host.output)?;
    let contents = Contents::lay_out(Package::Full, host)?;
    if image {
        image::pack(host, &contents.copyright)?;
    }
    contents.pack_archive()?;
    deb::pack(&contents)?;
    contents.remove()
}

/// Builds with the pinned toolchain, and packs every format for every architecture. Arm's files have `arm64` for `amd64`, and
/// `aarch64` for `x86_64`. The jar in each package has both native libraries.
pub(crate) fn all_platforms(windows: bool) -> Result {
    debian::require(debian::FOR_ALL_PLATFORMS)?;
    let toolchain = Toolchain::fetch()?;
    // A folder of their own: the host's packages have the same names, and need a newer C library.
    let output = root().join("target/dist-all");
    let mut builds = Vec::new();
    for architecture in ARCHITECTURES {
        builds.push((architecture, toolchain.build(architecture)?));
    }
    let host_release = &builds[0].1;
    java::jar_with(host_release, &builds)?;

    clear(&output)?;
    let mut images = Vec::new();
    for (architecture, release) in &builds {
        let platform = Platform {
            architecture,
            release: release.clone(),
            host_release: host_release.clone(),
            output: output.clone(),
            toolchain: Some(toolchain.clone()),
            compresses_fast: false,
            includes_site: true,
        };
        for package in [Package::Full, Package::Client] {
            let contents = Contents::lay_out(package, &platform)?;
            if let Package::Full = package {
                images.push(image::pack(&platform, &contents.copyright)?);
            }
            contents.pack_archive()?;
            deb::pack(&contents)?;
            rpm::pack(&contents)?;
            contents.remove()?;
        }
        lambda::pack(&platform)?;
    }
    image::pack_index(&output, &images)?;
    if windows {
        pack_for_windows(&output)?;
    }
    write(&output.join("SHA256SUMS"), &(checksums(&output)? + "\n"))
}

/// What `sha256sum` prints for a folder's files.
fn checksums(folder: &Path) -> Result<String> {
    let files = entries(folder)?;
    let names = files.iter().filter_map(|file| file.file_name());
    stdout_of(Command::new("sha256sum").args(names).current_dir(folder))
}

/// Builds and packs the files for Windows, with their manual page.
fn pack_for_windows(folder: &Path) -> Result {
    build::windows()?;
    let name = format!("strongroom-{VERSION}-windows-x86_64");
    let tree = make(&folder.join(&name))?;
    for file in FOR_WINDOWS {
        let from = build::windows_release().join(file);
        run(Command::new("x86_64-w64-mingw32-strip").arg("-o").arg(tree.join(file)).arg(from))?;
    }
    run(Command::new("cp").arg(root().join("docs/manual/use/cng.md")).arg(&tree))?;
    let packages = ["--package", "strongroom-ksp", "--target", WINDOWS].map(str::to_owned);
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

/// A `tar` that gives all files the commit's time and one owner, in a fixed order.
fn tar(owner: u32) -> Result<Command> {
    let mut tar = Command::new("tar");
    tar.args(["--sort=name", "--numeric-owner", "--format=gnu", &format!("--mtime=@{}", time()?)]);
    tar.args([format!("--owner={owner}"), format!("--group={owner}")]);
    Ok(tar)
}

fn copy_from_repository(files: &[(&str, &str)], tree: &Path) -> Result {
    files.iter().try_for_each(|(file, place)| {
        run(Command::new("cp").arg("-r").arg(root().join(file)).arg(make(&tree.join(place))?))
    })
}

/// Has the program write its man pages and its completion scripts.
fn add_man_pages_and_completions(program: &Path, tree: &Path) -> Result {
    let strongroom = || Command::new(program);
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

/// The commit's time in seconds since 1970, or `SOURCE_DATE_EPOCH` outside a checkout.
fn time() -> Result<String> {
    if let Ok(time) = std::env::var("SOURCE_DATE_EPOCH") {
        return Ok(time);
    }
    stdout_of(Command::new("git").args(["log", "-1", "--format=%ct"]).current_dir(root()))
        .map_err(|e| format!("{e}\nset SOURCE_DATE_EPOCH where this is no git checkout"))
}
