//! `strongroom app add`: a user that logs in by key, and the directory that its application needs.

use std::fs::File;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_client::Call as _;
use strongroom_client::config::{ConfigDocument, ConnectTarget};
use strongroom_crypto::{Curve, Hash, Key};
use strongroom_files::escape::shell_quote;
use strongroom_files::{hex, pem};
use strongroom_kms::NewAccessKey;
use strongroom_provisioner::directory::{ClusterDir, create_private_dir, read_file};
use strongroom_provisioner::{Error, Result, bail, usage};
use strongroom_region::libraries;
use strongroom_seal::write_atomically;
use strongroom_wire::message::{Role, check_user_name};
use zeroize::Zeroizing;

use super::app_kms::{self, KmsGateways};
use super::identity::{ChangeOptions, Identity, OpenCluster};
use crate::commands::up::LIBRARIES;
use crate::commands::{json_output, print};

const LOGIN_KEY: &str = "login.key";
/// Names the application and its cluster, so that no other takes its directory.
const NAME_FILE: &str = "name";

#[derive(Subcommand)]
pub(crate) enum AppCommand {
    /// Make a crypto user that logs in by key, and a directory with all that its programs need
    ///
    /// It needs an admin. `key create --dir OUT` then makes a key as the application, and `key share` gives it one of yours.
    /// `access list` and `access remove` are for applications too.
    /// With --json: `name`, `dir`; `kms`, with `key-arn`, `endpoint`, `access-key-id`.
    #[command(alias = "create")]
    Add(AddOptions),
}

#[derive(Args)]
pub(crate) struct AddOptions {
    /// The application's user name
    name: String,
    /// A new directory for its login key, client.json, openssl.cnf and env [default: NAME]
    #[arg(long, value_name = "OUT")]
    out: Option<PathBuf>,
    /// Also make the KMS key alias/NAME, and an access key that can use it alone
    #[arg(long)]
    kms: bool,
    #[command(flatten)]
    change: ChangeOptions,
}

pub(super) fn run(AppCommand::Add(options): &AppCommand) -> Result {
    let (mut me, name) = (options.change.log_in(Role::Admin)?, options.name.to_lowercase());
    let gateways = options.kms.then(|| KmsGateways::of(&me.cluster.region)).transpose()?;
    let out = options.out.clone().unwrap_or_else(|| name.clone().into());
    let out =
        std::path::absolute(&out).map_err(Error::file(&out))?.components().collect::<PathBuf>();
    check_user_name(&name).map_err(Error::Usage)?;
    let exists = me.cluster.users()?.iter().any(|it| it.user == name);
    if exists && !out.join(LOGIN_KEY).exists() {
        return Err(name_is_taken(&name));
    }
    // That file is written once the user exists.
    if !exists && ClusterDir::at(&out).client_config().exists() && out.join(LOGIN_KEY).exists() {
        bail!(
            "{} has the keys of another or a removed application: give --out a new directory",
            out.display()
        );
    }
    // The keys are stored before the user is made, because a request names them.
    let _lock = claim_directory(&out, &format!("{name} {}\n", me.cluster.id()))?;
    let access = options.kms.then(|| app_kms::access_key(&out)).transpose()?;
    ensure_user(&mut me, &name, login_key(&out)?, access.as_ref())?;
    let mut variables = write_configuration(&me.cluster, &out)?;
    json_output::set(json!({ "name": name, "dir": json_output::path(&out) }));
    if let Some((gateways, access)) = gateways.as_ref().zip(access) {
        let arn = gateways.activate(&access).map_err(|error| {
            Error::Failed(format!("the user {name} exists, but has no KMS key yet. Repeat this command once this is cured: {error}"))
        })?;
        variables.extend(gateways.configure(&out, &arn)?);
        json_output::set(
            json!({ "kms": { "key-arn": arn, "endpoint": gateways.url(), "access-key-id": access.id } }),
        );
    }
    let lines = variables.iter().map(|(name, value)| format!("{name}={}\n", shell_quote(value)));
    // For a shell. systemd ignores a line without `=`.
    let export = format!("export {}\n", Vec::from_iter(variables.iter().map(|it| it.0)).join(" "));
    write_atomically(&out.join("env"), String::from_iter(lines.chain([export])).as_bytes())?;
    me.report(format_args!("Added the application {name}"));
    print(format_args!(
        "Run its programs after `. {}`. Whoever can read that directory is {name}",
        shell_quote(&out.join("env").to_string_lossy())
    ));
    if let Some(gateways) = gateways {
        print(format_args!("Its KMS key is alias/{name}, at {}", gateways.url()));
        if gateways.lacks_shared_name() {
            print(
                "! that one server is a single point of failure. Give all servers one DNS name, with `init --kms-name`",
            );
        }
    }
    Ok(())
}

fn name_is_taken(name: &str) -> Error {
    usage!(
        "there is a user {name} already: choose another name, or run `strongroom access remove {}`",
        shell_quote(name)
    )
}

/// Makes the user, unless an earlier command has with these keys.
fn ensure_user(
    me: &mut Identity,
    name: &str,
    login_key: Vec<u8>,
    access: Option<&NewAccessKey>,
) -> Result {
    let hash = access.map(NewAccessKey::hash).unwrap_or_default();
    if me.cluster.user(name).is_err() {
        return me.call(|it| it.add_application(name, login_key, hash));
    }
    let subject = format!("sha256:{}", hex(&Hash::Sha256.digest(&login_key)));
    let bindings = me.cluster.client.session(0).login_trust()?.bindings;
    match bindings.iter().find(|it| it.user == name && it.subject == subject) {
        None => Err(name_is_taken(name)),
        Some(it) if it.kms_access_hash == hash => Ok(()),
        Some(it) if it.kms_access_hash.is_empty() => {
            bail!("{name} was added without --kms: add another application for its KMS key")
        }
        Some(_) if hash.is_empty() => bail!("{name} was added with --kms: repeat that too"),
        Some(_) => bail!("{} is not the one that {name} was added with", app_kms::CREDENTIALS),
    }
}

/// Returns the directory's lock.
fn claim_directory(out: &Path, owner: &str) -> Result<File> {
    let check = || {
        let is_used = out.read_dir().is_ok_and(|mut it| it.next().is_some());
        if is_used && std::fs::read_to_string(out.join(NAME_FILE)).ok().as_deref() != Some(owner) {
            bail!("{} has other files: give --out a new directory", out.display());
        }
        Ok(())
    };
    if !out.exists() {
        create_private_dir(out)?;
    }
    let lock = File::open(out).and_then(|it| it.lock().map(|()| it)).map_err(Error::file(out))?;
    check()?;
    create_private_dir(out)?;
    write_atomically(&out.join(NAME_FILE), owner.as_bytes())?;
    Ok(lock)
}

/// The public key of the directory's login key, which is made if there is none.
fn login_key(out: &Path) -> Result<Vec<u8>> {
    let file = out.join(LOGIN_KEY);
    if !file.exists() {
        let key = strongroom_crypto::generate_ec(Curve::P256)
            .and_then(|it| it.to_pkcs8())
            .map_err(Error::other)?;
        write_atomically(
            &file,
            Zeroizing::new(pem::encode("PRIVATE KEY", key.as_bytes())).as_bytes(),
        )?;
    }
    let key = Key::from_pkcs8(&read_file(&file, strongroom_files::key::private)?)
        .ok()
        .and_then(|it| it.to_spki());
    key.ok_or_else(|| Error::file(&file)("this is no private key: give --out a new directory"))
}

/// Returns the variables that name the files.
fn write_configuration(cluster: &OpenCluster, out: &Path) -> Result<Vec<(&'static str, String)>> {
    let (dir, mut document) = (ClusterDir::at(out), ConfigDocument::open(&cluster.config)?);
    if let ConnectTarget::Cluster(own) = &cluster.client.config().target {
        for other in document
            .clusters()
            .iter()
            .filter(|it| own.cluster_id.as_ref().is_some_and(|own| own != *it))
        {
            document.remove_cluster(other);
        }
        document.set_hsm_ca(&pem::encode("CERTIFICATE", own.hsm_ca.certificate()?.der()));
        if own.client_certificate.is_some() {
            print(
                "! client.json names your own mTLS certificate: give the application one with `configure-cli`",
            );
        }
    }
    document.set_login_key_file(Path::new(LOGIN_KEY));
    write_atomically(&dir.client_config(), document.to_json().as_bytes())?;
    let module = libraries::module(&dir, LIBRARIES)?;
    let openssl = format!(
        ".include /etc/ssl/openssl.cnf\n\n[default]\nopenssl_conf = openssl_init\n\n[openssl_init]\nproviders = provider_sect\n\n\
         [provider_sect]\ndefault = default_sect\nstrongroom = strongroom_sect\n\n[default_sect]\nactivate = 1\n\n\
         [strongroom_sect]\nmodule = {:?}\nactivate = 1\n",
        module.with_file_name("cloudhsm.so")
    );
    write_atomically(&out.join("openssl.cnf"), openssl.as_bytes())?;
    let files = [
        ("STRONGROOM_CONFIG", dir.client_config()),
        ("STRONGROOM_PKCS11", module),
        ("OPENSSL_CONF", out.join("openssl.cnf")),
    ];
    Ok(files.map(|(name, path)| (name, path.to_string_lossy().into_owned())).into())
}
