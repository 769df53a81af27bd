//! `crypto sign …` and `crypto verify …`
//!
//! Data is hashed here if a scheme has a hash function, as CloudHSM's client does: the HSM sees a digest, so a file of
//! any size costs one small request. Ed25519 and ML-DSA take the data itself.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use cryptoki_sys::*;
use serde_json::{Value, json};
use strongroom_client::Call as _;
use strongroom_crypto::mechanism::{CKM_CLOUDHSM_EXT_MU_ML_DSA, CKM_STRONGROOM_SCHNORR};
use strongroom_crypto::{Hash, MechanismKind};
use strongroom_wire::limits::DATA_BYTES_MAX;
use strongroom_wire::message::{EddsaParameter, Mechanism, Parameter, PssParameter, Sign, Verify};

use super::wrapping::{mgf1, plain};
use super::{Session, files};
use crate::error::{Error, Result, bail, usage};
use crate::filter::FilterCriterion;
use crate::grammar::{
    CryptoCommand, DataArgs, DataInput, DataType, MlDsaArgs, MlDsaData, PlainArgs, PssArgs,
    SignCommand, SignatureArgs, TaprootArgs, VerifyCommand,
};
use crate::key::KeyAttributes;

/// The signature schemes that hash here.
#[derive(Clone, Copy)]
enum SignatureScheme<'a> {
    Ecdsa,
    Ed25519ph,
    RsaPkcs,
    RsaPss(&'a PssArgs),
}

/// A request to sign or verify.
struct SignatureRequest<'a> {
    filter: &'a [FilterCriterion],
    mechanism: Mechanism,
    data: Vec<u8>,
    prehashed: bool,
}

pub(super) fn run(session: &mut Session, command: &CryptoCommand) -> Result<Value> {
    use SignatureScheme::{Ecdsa, Ed25519ph, RsaPkcs, RsaPss};
    match command {
        CryptoCommand::Sign(command) => {
            let request = match command {
                SignCommand::Ecdsa(data) => hashing(Ecdsa, data),
                SignCommand::Ed25519(data) => pure(CKM_EDDSA, data),
                SignCommand::Ed25519ph(data) => hashing(Ed25519ph, data),
                SignCommand::MlDsa(data) => ml_dsa(data),
                SignCommand::RsaPkcs(data) => hashing(RsaPkcs, data),
                SignCommand::RsaPkcsPss { data, pss } => hashing(RsaPss(pss), data),
                SignCommand::Schnorr { data, tweak } => schnorr(data, tweak),
            };
            let mut request = request?;
            if session.may_file_request()
                && let Some(content) = readable_content(command)
            {
                (request.data, request.prehashed) = (content, false);
            }
            sign(session, request)
        }
        CryptoCommand::Verify(command) => {
            let (request, signature) = match command {
                VerifyCommand::Ecdsa { data, signature } => (hashing(Ecdsa, data), signature),
                VerifyCommand::Ed25519 { data, signature } => (pure(CKM_EDDSA, data), signature),
                VerifyCommand::Ed25519ph { data, signature } => {
                    (hashing(Ed25519ph, data), signature)
                }
                VerifyCommand::MlDsa { data, signature } => (ml_dsa(data), signature),
                VerifyCommand::RsaPkcs { data, signature } => (hashing(RsaPkcs, data), signature),
                VerifyCommand::Schnorr { data, tweak, signature } => {
                    (schnorr(data, tweak), signature)
                }
                VerifyCommand::RsaPkcsPss { data, pss, signature } => {
                    (hashing(RsaPss(pss), data), signature)
                }
            };
            verify(session, request?, signature)
        }
    }
}

/// The data, if it is hashed here, but approvers could read it as a certificate, CRL or CSR.
fn readable_content(command: &SignCommand) -> Option<Vec<u8>> {
    let (SignCommand::Ecdsa(args)
    | SignCommand::RsaPkcs(args)
    | SignCommand::RsaPkcsPss { data: args, .. }) = command
    else {
        return None;
    };
    let is_rereadable = args.input.data_path.as_ref().is_none_or(|path| path.is_file());
    let data =
        (args.data_type == DataType::Raw && is_rereadable).then(|| whole(&args.input).ok())??;
    strongroom_pki::SignedContent::parse(&data).map(|_| data)
}

fn hashing<'a>(scheme: SignatureScheme<'_>, args: &'a DataArgs) -> Result<SignatureRequest<'a>> {
    let mechanism = scheme.mechanism(args.hash_function)?;
    let data = scheme.digest(args)?;
    Ok(SignatureRequest { filter: &args.key_filter, mechanism, data, prehashed: true })
}

/// A request for a scheme that takes all the data instead of a digest.
fn pure(kind: u64, args: &PlainArgs) -> Result<SignatureRequest<'_>> {
    let (mechanism, data) = (plain(kind), whole(&args.input)?);
    Ok(SignatureRequest { filter: &args.key_filter, mechanism, data, prehashed: false })
}

fn ml_dsa(args: &MlDsaArgs) -> Result<SignatureRequest<'_>> {
    match args.data_type {
        MlDsaData::Raw => pure(CKM_ML_DSA, &args.plain),
        MlDsaData::ExternalMu => pure(CKM_CLOUDHSM_EXT_MU_ML_DSA, &args.plain),
    }
}

fn schnorr<'a>(args: &'a PlainArgs, tweak: &TaprootArgs) -> Result<SignatureRequest<'a>> {
    let merkle_root = tweak.merkle_root.as_ref().map(|root| root.0.clone());
    if merkle_root.as_ref().is_some_and(|root| root.len() != 32) {
        bail!("--merkle-root must have 32 bytes: leave it out for an output without scripts");
    }
    let mut request = pure(CKM_STRONGROOM_SCHNORR, args)?;
    request.mechanism.parameter =
        tweak.taproot.then(|| Parameter::Taproot(merkle_root.unwrap_or_default()));
    Ok(request)
}

fn sign(session: &mut Session, request: SignatureRequest<'_>) -> Result<Value> {
    let SignatureRequest { filter, mechanism, data, prehashed } = request;
    let handle = session.find_one(filter)?;
    let signature = session.sign(Sign { handle, mechanism: Some(mechanism), data, prehashed })?;
    Ok(json!({
        "key-reference": KeyAttributes::reference_of(handle),
        "signature": BASE64_STANDARD.encode(signature)
    }))
}

fn verify(
    session: &mut Session,
    request: SignatureRequest<'_>,
    signature: &SignatureArgs,
) -> Result<Value> {
    let SignatureRequest { filter, mechanism, data, prehashed } = request;
    let signature =
        files::bytes_or_base64(&signature.signature, &signature.signature_path, "--signature")?;
    let handle = session.find_one(filter)?;
    let mechanism = Some(mechanism);
    let verify = Verify { handle, mechanism, data, prehashed, signature };
    match session.verify(verify) {
        Ok(()) => Ok(json!({ "message": "Signature verified successfully" })),
        Err(Error::Hsm { ckr: CKR_SIGNATURE_INVALID | CKR_SIGNATURE_LEN_RANGE, .. }) => {
            Err(usage!("Signature verification failed"))
        }
        Err(other) => Err(other),
    }
}

impl SignatureScheme<'_> {
    /// The mechanism that hashes with `hash`, for a digest of it.
    fn mechanism(self, hash: Hash) -> Result<Mechanism> {
        let operation = match self {
            Self::Ed25519ph if hash != Hash::Sha512 => {
                bail!("ed25519ph requires --hash-function sha512")
            }
            Self::Ed25519ph => {
                let prehash = EddsaParameter { prehash: true, context: Vec::new() };
                let parameter = Some(Parameter::Eddsa(prehash));
                return Ok(Mechanism { kind: CKM_EDDSA, parameter });
            }
            Self::Ecdsa => MechanismKind::Ecdsa,
            Self::RsaPkcs => MechanismKind::RsaPkcs,
            Self::RsaPss(_) => MechanismKind::RsaPss,
        };
        let named = strongroom_crypto::mechanism::hashing(operation, hash, CKF_SIGN);
        let Some(row) = named else {
            bail!("This signature scheme does not support the given --hash-function")
        };
        let parameter = match self {
            Self::RsaPss(pss) if pss.mgf != hash => {
                bail!("--mgf must use the same hash as --hash-function")
            }
            Self::RsaPss(pss) => Some(Parameter::Pss(PssParameter {
                hash: hash.mechanism(),
                mgf: mgf1(hash)?,
                salt_length: pss.salt_length,
            })),
            _ => None,
        };
        Ok(Mechanism { kind: row.number, parameter })
    }

    /// The digest that is signed.
    fn digest(self, args: &DataArgs) -> Result<Vec<u8>> {
        let hash = args.hash_function;
        if args.data_type == DataType::Raw {
            return hashed(&args.input, hash);
        }
        let given = whole(&args.input)?;
        let digest = match self {
            // The guide: "For RSA-PKCS, the data must be passed in DER encoded format as specified
            // in RFC 8017, Section 9.2".
            Self::RsaPkcs => given.strip_prefix(hash.digest_info_prefix()).ok_or_else(|| {
                usage!(
                    "With --data-type digest, rsa-pkcs takes the DER DigestInfo (RFC 8017, section \
                     9.2) of the hash function"
                )
            })?,
            Self::Ecdsa | Self::Ed25519ph | Self::RsaPss(_) => &given[..],
        };
        if digest.len() != hash.len() {
            bail!(
                "The digest has {} bytes, but this hash function produces {}",
                digest.len(),
                hash.len()
            );
        }
        Ok(digest.to_vec())
    }
}

fn hashed(input: &DataInput, hash: Hash) -> Result<Vec<u8>> {
    match (&input.data, &input.data_path) {
        (None, Some(path)) => files::digest(path, hash),
        _ => Ok(hash.digest(&whole(input)?)),
    }
}

/// All the data, which goes to the HSM.
fn whole(input: &DataInput) -> Result<Vec<u8>> {
    match (&input.data, &input.data_path) {
        (Some(data), _) => Ok(data.0.clone()),
        (None, Some(path)) => files::at_most(path, DATA_BYTES_MAX, "the limit is 1 MiB"),
        (None, None) => bail!("Give --data or --data-path"),
    }
}
