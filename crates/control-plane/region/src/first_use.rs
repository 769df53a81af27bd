//! The first use of a region, just as any program uses it: through the PKCS#11 module.
//!
//! It runs in a process of its own, because a program gets the module's configuration through its
//! environment, and because a module that crashed would not take `up` with it. The signature is
//! checked by `openssl`, which knows nothing of us.

use std::path::Path;
use std::process::{Command, Stdio};

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error as Pkcs11Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, AttributeType, ObjectClass, ObjectHandle};
use cryptoki::session::{Session, UserType};
use cryptoki::types::AuthPin;
use strongroom_files::pem;
use strongroom_provisioner::directory::{
    FIRST_SIGNATURE_FILE, Region, StoredSecret, create_private_dir,
};
use strongroom_provisioner::users;
use strongroom_provisioner::{Error, Progress, Result};
use strongroom_seal::write_atomically;

use crate::libraries;
use crate::libraries::EmbeddedLibraries;

/// Their identifiers, CKA_ID, are 1, 2 and 3: OpenSSH, OpenDNSSEC and others use no key without one.
const AES: &str = "example-aes-256";
const RSA: &str = "example-rsa-2048";
const EC: &str = "example-p-256";
/// prime256v1 as CKA_EC_PARAMS has it: the DER of its object identifier.
const P256_OID: [u8; 10] = [0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];
const MESSAGE: &[u8] = b"Signed by a key that only its HSM knows.\n";

/// Runs [`run`] in a process of its own, with the environment that programs are given.
///
/// # Errors
/// If that process failed; it has said why.
pub fn start(region: &Region, module: &Path, progress: &Progress) -> Result {
    let program = std::env::current_exe().map_err(Error::io("cannot find this program's file"))?;
    let status = Command::new(program)
        .args(["first-use", "--dir"])
        .arg(region.dir())
        .env_clear()
        .envs(strongroom_hsm::child_environment(false))
        .env("STRONGROOM_CONFIG", region.client_config())
        .env("STRONGROOM_CLUSTER", region.description()?.cluster_id)
        .env("STRONGROOM_PKCS11", module)
        .env_remove("STRONGROOM_PERSONALITY")
        .stdin(Stdio::null())
        .stdout(if progress.collects_facts() { std::io::stderr().into() } else { Stdio::inherit() })
        .status()
        .map_err(Error::io("cannot start the test signature"))?;
    if status.success() {
        Ok(())
    } else {
        Err(Error::Program { program: "the test signature", problem: status.to_string() })
    }
}

/// Makes the example keys of a new region, signs a file, and has `openssl` verify it.
pub fn run(region: &Region, embedded: EmbeddedLibraries, progress: &Progress) -> Result {
    let credentials = region.credentials()?.ok_or_else(|| region.no_region())?;
    if !users::user_exists(region, &credentials.crypto_user.user)? {
        progress.step("no first signature: the region's crypto user was deleted");
        return Ok(());
    }
    let module = libraries::module(region, embedded)?;
    let pkcs11 = Pkcs11::new(&module).map_err(failed("cannot load the module"))?;
    pkcs11
        .initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK))
        .map_err(failed("C_Initialize"))?;
    let slots = pkcs11.get_slots_with_token().map_err(failed("C_GetSlotList"))?;
    let slot = *slots.first().ok_or("no slot has a token").map_err(failed("C_GetSlotList"))?;
    let session = pkcs11.open_rw_session(slot).map_err(failed("C_OpenSession"))?;
    let pin = AuthPin::from(credentials.pin.clone());
    let stored =
        StoredSecret::password(region, &region.credentials_file(), &credentials.crypto_user.user);
    let logged_in = stored.try_once(|| {
        session.login(UserType::User, Some(&pin)).map_err(|error| match error {
            Pkcs11Error::Pkcs11(RvError::PinIncorrect, _) => Error::PinIncorrect,
            other => failed("C_Login")(other),
        })
    });
    match logged_in {
        Err(e @ Error::SecretRefused { .. }) if region.is_set_up() => {
            progress.step(format_args!("! no first signature: {e}"));
            return Ok(());
        }
        result => result?,
    }
    progress.step(format_args!("{} loaded, crypto user logged in", module.display()));

    let is_new = !region.is_set_up();
    if is_new {
        make_aes(&session, progress)?;
        make_rsa(&session, progress)?;
    }
    let (public, private) = make_ec(&session, is_new, progress)?;
    sign(region, &session, public, private, progress)?;

    session.logout().map_err(failed("C_Logout"))?;
    drop(session);
    pkcs11.finalize().map_err(failed("C_Finalize"))
}

fn make_aes(session: &Session, progress: &Progress) -> Result {
    if find(session, AES, ObjectClass::SECRET_KEY)?.is_some() {
        return Ok(());
    }
    let template = [
        Attribute::Token(true),
        label(AES),
        Attribute::Id(vec![1]),
        Attribute::ValueLen(32.into()),
        Attribute::Encrypt(true),
        Attribute::Decrypt(true),
    ];
    session.generate_key(&Mechanism::AesKeyGen, &template).map_err(failed("AES generation"))?;
    progress.step(format_args!("AES-256 key `{AES}` generated in the HSM"));
    Ok(())
}

fn make_rsa(session: &Session, progress: &Progress) -> Result {
    if find(session, RSA, ObjectClass::PRIVATE_KEY)?.is_some() {
        return Ok(());
    }
    let public = [
        Attribute::Token(true),
        label(RSA),
        Attribute::Id(vec![2]),
        Attribute::ModulusBits(2048.into()),
        Attribute::PublicExponent(vec![1, 0, 1]),
        Attribute::Verify(true),
    ];
    let private =
        [Attribute::Token(true), label(RSA), Attribute::Id(vec![2]), Attribute::Sign(true)];
    session
        .generate_key_pair(&Mechanism::RsaPkcsKeyPairGen, &public, &private)
        .map_err(failed("RSA generation"))?;
    progress.step(format_args!("RSA-2048 key pair `{RSA}` generated in the HSM"));
    Ok(())
}

/// If the owner has deleted the example pair, a session's pair signs instead.
fn make_ec(
    session: &Session,
    keep: bool,
    progress: &Progress,
) -> Result<(ObjectHandle, ObjectHandle)> {
    let public = find(session, EC, ObjectClass::PUBLIC_KEY)?;
    let private = find(session, EC, ObjectClass::PRIVATE_KEY)?;
    if let (Some(public), Some(private)) = (public, private) {
        progress.step("the example keys already exist");
        return Ok((public, private));
    }
    let public = [
        Attribute::Token(keep),
        label(EC),
        Attribute::Id(vec![3]),
        Attribute::EcParams(P256_OID.to_vec()),
        Attribute::Verify(true),
    ];
    let private =
        [Attribute::Token(keep), label(EC), Attribute::Id(vec![3]), Attribute::Sign(true)];
    let pair = session
        .generate_key_pair(&Mechanism::EccKeyPairGen, &public, &private)
        .map_err(failed("P-256 generation"))?;
    if keep {
        progress.step(format_args!("P-256 key pair `{EC}` generated in the HSM"));
    }
    Ok(pair)
}

fn sign(
    region: &Region,
    session: &Session,
    public: ObjectHandle,
    private: ObjectHandle,
    progress: &Progress,
) -> Result {
    let folder = region.first_signature();
    create_private_dir(&folder)?;
    let signature =
        session.sign(&Mechanism::EcdsaSha256, private, MESSAGE).map_err(failed("C_Sign"))?;
    let signature = strongroom_pki::ecdsa_to_der(&signature).map_err(failed("the signature"))?;
    let info = session.get_attributes(public, &[AttributeType::PublicKeyInfo]);
    let [Attribute::PublicKeyInfo(info)] = &info.map_err(failed("C_GetAttributeValue"))?[..] else {
        return Err(failed("C_GetAttributeValue")("the key has no CKA_PUBLIC_KEY_INFO"));
    };
    write_atomically(&folder.join("message.txt"), MESSAGE)?;
    write_atomically(&folder.join(FIRST_SIGNATURE_FILE), &signature)?;
    write_atomically(&folder.join("public.pem"), pem::encode("PUBLIC KEY", info).as_bytes())?;
    progress.step("a file signed through PKCS#11");
    verify(&folder, progress)
}

fn verify(folder: &Path, progress: &Progress) -> Result {
    const COMMAND: &str =
        "openssl dgst -sha256 -verify public.pem -signature signature.der message.txt";
    let output = Command::new("openssl")
        .args(COMMAND.split(' ').skip(1))
        .current_dir(folder)
        .stdin(Stdio::null())
        .output();
    match output {
        Ok(output) if output.status.success() => {
            progress.step("openssl: Verified OK, with the exported public key");
            Ok(())
        }
        Ok(output) => {
            let problem = [output.stdout, output.stderr].concat();
            let problem = String::from_utf8_lossy(&problem).trim().to_owned();
            Err(Error::Program { program: "openssl dgst -verify", problem })
        }
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
            progress.step(format_args!(
                "signature not verified, because openssl is not installed. To verify it, run in {}: {COMMAND}",
                folder.display()
            ));
            Ok(())
        }
        Err(e) => Err(Error::io("cannot start openssl")(e)),
    }
}

fn find(session: &Session, name: &str, class: ObjectClass) -> Result<Option<ObjectHandle>> {
    let found = session
        .find_objects(&[label(name), Attribute::Class(class)])
        .map_err(failed("C_FindObjects"))?;
    Ok(found.first().copied())
}

fn label(label: &str) -> Attribute {
    Attribute::Label(label.as_bytes().to_vec())
}

fn failed<E: std::fmt::Display>(what: &str) -> impl FnOnce(E) -> Error {
    move |error| Error::Failed(format!("PKCS#11: {what}: {error}"))
}
