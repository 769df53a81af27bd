//! The first admin and the crypto user of a region that `up` makes.

use strongroom_client::pkcs11::CKR_PIN_LOCKED;
use strongroom_client::{Call as _, Client};
use strongroom_wire::message::{
    ActivateCluster, ChangePassword, ClusterPhase, CreateUser, InstallClusterCertificate, Role,
};

use crate::client_config;
use crate::directory::{ClusterDir, DevCredentials, Login, log_in_admin};
use crate::{Error, Progress, Result, usage};

/// The first admin of a CloudHSM cluster has this name.
pub const ADMIN: &str = "admin";
/// The name of the first crypto user.
pub const CRYPTO_USER: &str = "crypto_user";
const PROGRAM: &str = concat!("strongroom ", env!("CARGO_PKG_VERSION"));
/// Every user's password in a test region.
const TEST_PASSWORD: &str = "test-password";
/// About 113 bits from 62 characters. With the user's name and a colon, the PIN has 31 characters. libp11 truncates a
/// longer PIN from a file, and others truncate at 32.
const PASSWORD_CHARS: usize = 19;

/// Gives a new region's users the password that all tests know.
///
/// # Errors
/// If the region has users with other passwords.
pub fn expect_test_password(cluster_dir: &ClusterDir) -> Result {
    match cluster_dir.credentials()? {
        None if cluster_dir.is_set_up() => Err(missing(cluster_dir)),
        None => cluster_dir.save_credentials(&credentials(|| Ok(TEST_PASSWORD.to_owned()))?),
        Some(found) if found.crypto_user.password == TEST_PASSWORD => Ok(()),
        Some(_) => Err(usage!(
            "the region in {} already has other passwords: --test-credentials needs a new region, so choose another --dir",
            cluster_dir.dir().display()
        )),
    }
}

/// Makes the users of a new region. Their passwords are on disk before an HSM hears of them,
/// so that no interruption leaves a cluster that nobody can enter.
///
/// # Errors
/// If a file does not read, or the cluster refuses.
pub(crate) fn create_first(cluster_dir: &ClusterDir, progress: &Progress) -> Result {
    let client = Client::open(client_config::read(cluster_dir)?, PROGRAM)?;
    let credentials = match cluster_dir.credentials()? {
        Some(credentials) => credentials,
        None if client.info().phase == ClusterPhase::Active => return Err(missing(cluster_dir)),
        None => {
            let credentials = credentials(new_password)?;
            cluster_dir.save_credentials(&credentials)?;
            credentials
        }
    };
    if client.info().phase != ClusterPhase::Active {
        let password = credentials.admin.password.as_bytes().to_vec();
        client.session(0).activate_cluster(ActivateCluster { password })?;
        progress.step(format_args!("cluster activated: admin `{ADMIN}` has a password"));
    }
    match log_in_admin(cluster_dir, &client, &credentials.admin) {
        // A region that is set up runs without its admin.
        Err(e) if cluster_dir.is_set_up() && is_login_refusal(&e) => {
            progress.step(format_args!("! {e}"));
            return Ok(());
        }
        result => result?,
    }
    if !cluster_dir.is_set_up() && create(&client, &credentials.crypto_user)? {
        progress.step(format_args!("crypto user `{CRYPTO_USER}` created"));
    }
    client.logout()?;
    Ok(())
}

/// As the region's admin, installs the owner's certificate of the cluster's newest key, PEM.
///
/// # Errors
/// If there is no admin, or the cluster refuses.
pub(crate) fn install_certificate(cluster_dir: &ClusterDir, certificate: String) -> Result {
    let client = as_admin(cluster_dir)?;
    let install = InstallClusterCertificate { signed_certificate: certificate };
    client.session(0).install_cluster_certificate(install)?;
    client.logout()?;
    Ok(())
}

/// Makes one more crypto user, unless it exists.
pub fn add_crypto_user(cluster_dir: &ClusterDir, login: &Login) -> Result {
    let client = as_admin(cluster_dir)?;
    let created = create(&client, login);
    client.logout()?;
    created.map(drop)
}

/// As the region's admin, sets a locked crypto user's password again, which unlocks the user.
pub fn unlock_crypto_user(cluster_dir: &ClusterDir, login: &Login) -> Result {
    let client = as_admin(cluster_dir)?;
    let changed = client.session(0).change_password(ChangePassword {
        user: login.user.clone(),
        role: Role::CryptoUser.into(),
        password: login.password.as_bytes().to_vec(),
        old_password: None,
        deregister_mfa: false,
        deregister_quorum: false,
    });
    client.logout()?;
    Ok(changed?)
}

/// Whether the cluster has a user of this name.
pub fn user_exists(cluster_dir: &ClusterDir, name: &str) -> Result<bool> {
    has_user(&Client::open(client_config::read(cluster_dir)?, PROGRAM)?, name)
}

/// A client that is logged in as the region's first admin.
pub fn as_admin(cluster_dir: &ClusterDir) -> Result<Client> {
    let credentials = cluster_dir.credentials()?.ok_or_else(|| cluster_dir.no_region())?;
    let client = Client::open(client_config::read(cluster_dir)?, PROGRAM)?;
    log_in_admin(cluster_dir, &client, &credentials.admin)?;
    Ok(client)
}

fn is_login_refusal(error: &Error) -> bool {
    matches!(error, Error::SecretRefused { .. })
        || matches!(error, Error::Client(error) if error.ckr() == CKR_PIN_LOCKED)
}

/// Creates a crypto user as the admin that `client` is logged in as. Returns whether the user is new.
pub fn create(client: &Client, login: &Login) -> Result<bool> {
    if has_user(client, &login.user)? {
        return Ok(false);
    }
    let (user, password) = (login.user.clone(), login.password.as_bytes().to_vec());
    let role = Role::CryptoUser.into();
    client.session(0).create_user(CreateUser {
        user,
        role,
        password,
        key: None,
        signing_key: Vec::new(),
        kms_access_hash: Vec::new(),
        login_key: Vec::new(),
    })?;
    Ok(true)
}

/// New passwords would be wrong ones, and would lock the users out.
fn missing(cluster_dir: &ClusterDir) -> Error {
    Error::file(&cluster_dir.credentials_file())(
        "the file with the users' passwords is missing: restore it from a copy. The HSMs are running",
    )
}

/// Whether the client's cluster has a user of this name.
pub fn has_user(client: &Client, name: &str) -> Result<bool> {
    Ok(client.session(0).list_users()?.users.iter().any(|user| user.user == name))
}

fn credentials(password: impl Fn() -> Result<String>) -> Result<DevCredentials> {
    let login = |user: &str| Ok::<_, Error>(Login { user: user.to_owned(), password: password()? });
    let crypto_user = login(CRYPTO_USER)?;
    let pin = format!("{}:{}", crypto_user.user, crypto_user.password);
    Ok(DevCredentials { admin: login(ADMIN)?, crypto_user, pin })
}

/// A random password.
pub fn new_password() -> Result<String> {
    const ALPHABET: &[u8; 62] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
    let mut password = String::with_capacity(PASSWORD_CHARS);
    while password.len() < PASSWORD_CHARS {
        let mut byte = [0];
        strongroom_crypto::random(&mut byte).map_err(Error::other)?;
        // 248 is four times 62. Higher values would bias the result.
        if byte[0] < 248 {
            password.push(char::from(ALPHABET[usize::from(byte[0] % 62)]));
        }
    }
    Ok(password)
}
