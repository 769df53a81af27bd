//! `sign` and `verify`. The file is hashed here, so it may be of any size.

use std::path::Path;

use cryptoki_sys::*;
use strongroom_client::Call as _;
use strongroom_crypto::{Hash, MechanismKind, mechanism};
use strongroom_wire::message::{Mechanism, Parameter, PssParameter, Sign, Verify};

use super::{KeyMgmtUtil, Options, files};
use crate::commands::files::{binary, digest};
use crate::error::{Result, usage};

const HASHES: [Hash; 5] = [Hash::Sha1, Hash::Sha256, Hash::Sha384, Hash::Sha512, Hash::Sha224];
/// ECDSA's numbers go by another order.
const HASHES_OF_ECDSA: [Hash; 5] =
    [Hash::Sha1, Hash::Sha224, Hash::Sha256, Hash::Sha384, Hash::Sha512];

/// The mechanism of a number of `-m`, and its hash.
fn of(number: &str) -> Result<(Mechanism, Hash)> {
    let unknown = || usage!("Unknown mechanism -m {number}: expected 0 to 9 or 15 to 19");
    let at: usize = number.parse().map_err(|_| unknown())?;
    let (kind, hash) = match at {
        0..=4 => (MechanismKind::RsaPkcs, HASHES[at]),
        5..=9 => (MechanismKind::RsaPss, HASHES[at - 5]),
        15..=19 => (MechanismKind::Ecdsa, HASHES_OF_ECDSA[at - 15]),
        _ => return Err(unknown()),
    };
    let parameter = match (kind, hash.mgf()) {
        (MechanismKind::RsaPss, Some(mgf)) => Some(Parameter::Pss(PssParameter {
            hash: hash.mechanism(),
            mgf,
            salt_length: hash.len() as u64,
        })),
        _ => None,
    };
    let kind = mechanism::hashing(kind, hash, CKF_SIGN).ok_or_else(unknown)?.number;
    Ok((Mechanism { kind, parameter }, hash))
}

pub(super) fn sign(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let (mechanism, hash) = of(options.required("-m")?)?;
    let (key, path) = (options.handle("-k")?, Path::new(options.required("-out")?));
    let digest = digest(Path::new(options.required("-f")?), hash)?;
    let request = Sign { handle: key, mechanism: Some(mechanism), data: digest, prehashed: true };
    let signature = kmu.step("Cfm3Sign", |session| session.sign(request))?;
    files::write(path, &signature, 0o644)?;
    writeln!(kmu.out, "\n\tsignature is written to file {}", path.display())?;
    kmu.cluster_status()
}

pub(super) fn verify(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let (mechanism, hash) = of(options.required("-m")?)?;
    let handle = options.handle("-k")?;
    let data = digest(Path::new(options.required("-f")?), hash)?;
    let signature = binary(Path::new(options.required("-s")?))?;
    let mechanism = Some(mechanism);
    let verify = Verify { handle, mechanism, data, prehashed: true, signature };
    if let Err(error) = kmu.session.verify(verify) {
        writeln!(kmu.out, "\n\tSignature verification failed")?;
        return kmu.step("Cfm3Verify", |_| Err(error));
    }
    writeln!(kmu.out, "\n\tSignature verification successful")?;
    kmu.finish("Cfm3Verify")
}
