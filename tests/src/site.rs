//! The files of a server whose key is in the HSM.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use crate::{Program, Region, Scratch, Token as _, provider_configuration, release};

/// A region, and a folder with a server's files. Only the test's user can read the client configuration: a server reads
/// it before it drops its privileges.
#[derive(Debug)]
pub struct Site {
    /// The region that holds the keys.
    pub region: Region,
    /// A world-readable folder.
    pub folder: Scratch,
}

impl Site {
    /// With a cluster of this many HSMs.
    ///
    /// # Panics
    /// If it does not come up.
    #[must_use]
    pub fn new(name: &str, hsms: usize) -> Self {
        let region = Region::cluster(name, hsms);
        let folder = Scratch::new(&format!("{name}-site"));
        let site = Self { region, folder };
        site.allow("", 0o755);
        // The configuration names the certificate where the region has it.
        let text = fs::read_to_string(site.region.dir().join("client.json")).expect("its file");
        let shown = |path: &Path| path.display().to_string();
        let (from, to) = (shown(&site.region.dir()), shown(site.folder.path()));
        site.folder.write("client.json", text.replace(&from, &to));
        let certificate = site.region.dir().join("customerCA.crt");
        fs::copy(certificate, site.folder.file("customerCA.crt")).expect("its file");
        for file in ["client.json", "customerCA.crt"] {
            site.allow(file, 0o600);
        }
        // A server's user may not be able to read the build folder.
        let provider = site.folder.file("cloudhsm.so");
        fs::copy(release().join("cloudhsm.so"), provider).expect("the provider");
        let configuration = provider_configuration(site.folder.path());
        let text = fs::read_to_string(&configuration).expect("written just now");
        fs::write(configuration, text.replace(&shown(&release()), &to)).expect("ours");
        site
    }

    /// Sets the mode of a file in the folder.
    ///
    /// # Panics
    /// If there is none.
    pub fn allow(&self, file: &str, mode: u32) {
        fs::set_permissions(self.folder.file(file), fs::Permissions::from_mode(mode)).expect(file);
    }

    /// Makes a key in the HSM and a self-signed certificate, and returns their files.
    #[must_use]
    pub fn certified(&self, label: &str, kind: &str) -> (PathBuf, PathBuf) {
        let key = self.region.key_file(label, kind);
        let certificate = self.folder.file(&format!("{label}.crt"));
        self.region
            .openssl()
            .args(["req", "-x509", "-new", "-subj", &format!("/CN={label}"), "-days", "30"])
            .args(["-addext", "subjectAltName=DNS:localhost", "-key"])
            .arg(&key)
            .arg("-out")
            .arg(&certificate)
            .ok();
        (key, certificate)
    }

    /// A server's program, with the environment that it needs.
    #[must_use]
    pub fn server(&self, name: &str) -> Program {
        self.region
            .program(name)
            .env("STRONGROOM_CONFIG", self.folder.file("client.json"))
            .env("OPENSSL_CONF", self.folder.file("cloudhsm.cnf"))
            .without("STRONGROOM_DIR")
    }
}
