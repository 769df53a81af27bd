//! The key with which a gateway logs in. The server makes it, and keeps it sealed to its HSM. The owner sees only the
//! public half.

use std::path::Path;

use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData as _};
use serde::{Deserialize, Serialize};
use strongroom_provisioner::admin::AdminClient;
use strongroom_provisioner::directory::{create_private_dir, read_json, write_json};
use strongroom_provisioner::{Error, Result};
use strongroom_wire::supervision::GATEWAY_PASSWORD_INFO;
use zeroize::Zeroizing;

/// In the gateway's directory.
pub(crate) const FILE: &str = "login-key.json";

#[derive(Serialize, Deserialize)]
struct SealedLoginKey {
    hsm_id: String,
    public_key: Vec<u8>,
    sealed_key: Vec<u8>,
}

/// Returns the public key, for the owner to enrol. Makes a key if this HSM has none that is readable.
pub(crate) fn ensure(dir: &Path, hsm: &mut AdminClient) -> Result<Vec<u8>> {
    let hsm_id = hsm.status()?.hsm_id;
    if let Ok(Some(stored)) = read_json::<SealedLoginKey>(&dir.join(FILE))
        && stored.hsm_id == hsm_id
    {
        return Ok(stored.public_key);
    }
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(Error::other)?;
    let sealed_key =
        hsm.seal_to_hsm(GATEWAY_PASSWORD_INFO, Zeroizing::new(key.serialize_pem()).as_bytes())?;
    let stored = SealedLoginKey { hsm_id, public_key: key.subject_public_key_info(), sealed_key };
    create_private_dir(dir)?;
    write_json(&dir.join(FILE), &stored)?;
    Ok(stored.public_key)
}

/// The private key, in PEM.
pub(crate) fn open(dir: &Path, hsm: &mut AdminClient) -> Result<Zeroizing<Vec<u8>>> {
    let file = dir.join(FILE);
    let stored: SealedLoginKey =
        read_json(&file)?.ok_or_else(|| Error::file(&file)("the file is missing"))?;
    hsm.open_gateway_password(stored.sealed_key)
}
