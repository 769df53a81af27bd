//! Each mechanism's parameter, in PKCS#11's form and in the crypto library's.

use std::ptr;

use cryptoki_sys::*;
use strongroom_crypto::mechanism::{CKM_CLOUDHSM_SP800_108_COUNTER_KDF, Mechanism, ParameterForm};
use strongroom_crypto::{
    AgreementKdf, CounterKdf, Hash, Hkdf, MechanismKind, NumberField, Params, Prf,
};
use strongroom_tests::{plain, with_parameter};

use super::{MESSAGE_BYTES, hash_of};

/// Longest IV.
const IV: [u8; 16] = [0; 16];
const NONCE: [u8; 12] = [0; 12];
/// The data that encryption turns into a key.
const DATA: [u8; 32] = [0; 32];
const FIXED: [u8; 13] = *b"label\0context";
const ITERATIONS: u32 = 1000;

/// The parameter as the library takes it. `peer` is the other party's public key.
pub(super) fn params<'a>(mechanism: &Mechanism, peer: &'a [u8]) -> Params<'a> {
    let hash = hash_of(mechanism);
    let aead = |tag_bits| Params::Gcm { iv: &NONCE, aad: &[], tag_bits };
    match mechanism.parameter() {
        ParameterForm::None
        | ParameterForm::KeyWrapIv
        | ParameterForm::Eddsa
        | ParameterForm::Taproot
        | ParameterForm::Bip32
        | ParameterForm::PublicValue
        | ParameterForm::SigningContext => match mechanism.kind {
            MechanismKind::AesGcmWithIv => Params::Gcm { iv: &[], aad: &[], tag_bits: 128 },
            _ => Params::None,
        },
        ParameterForm::Iv(length) => Params::Iv(&IV[..length.min(IV.len())]),
        ParameterForm::Counter | ParameterForm::ChaCha20 => Params::Iv(&IV),
        ParameterForm::Gcm if mechanism.kind == MechanismKind::AesGcmWithIv => {
            Params::Gcm { iv: &[], aad: &[], tag_bits: 128 }
        }
        ParameterForm::Gcm | ParameterForm::Ccm | ParameterForm::ChaCha20Poly1305 => aead(128),
        ParameterForm::EncryptData { iv } => {
            Params::EncryptData { iv: if iv { &IV } else { &[] }, data: &DATA }
        }
        ParameterForm::MacLength => Params::MacLength(8),
        // As long as the hash, which both are.
        ParameterForm::Pss => Params::Pss { hash, mgf: mgf(hash), salt_length: hash.len() },
        ParameterForm::Oaep => Params::Oaep { hash: Hash::Sha1, mgf: Hash::Sha1, label: &[] },
        ParameterForm::RsaAes => {
            Params::RsaAes { aes_bits: 256, hash: Hash::Sha1, mgf: Hash::Sha1, label: &[] }
        }
        ParameterForm::CounterKdf => Params::CounterKdf(CounterKdf {
            prf: Prf::Hmac(Hash::Sha256),
            fixed: &FIXED,
            counter: NumberField { at: 0, bits: 32, little_endian: false },
            length: None,
            length_of_segments: false,
            length_first: false,
        }),
        ParameterForm::Hkdf => Params::Hkdf(Hkdf {
            extract: true,
            expand: true,
            hash: Hash::Sha256,
            salt: &IV,
            info: &FIXED,
        }),
        ParameterForm::Pbkdf2 => Params::Pbkdf2 {
            hash: Hash::Sha256,
            password: b"password",
            salt: &IV,
            iterations: ITERATIONS,
        },
        ParameterForm::Ecdh => {
            Params::Agreement { kdf: AgreementKdf::None, shared_info: &[], peer }
        }
        ParameterForm::HashSigningContext => {
            Params::SigningContext { context: &[], hash: Some(hash) }
        }
    }
}

/// The mask's hash; SHA-256 if the hash has no MGF number.
fn mgf(hash: Hash) -> Hash {
    if hash.mgf().is_some() { hash } else { Hash::Sha256 }
}

/// Calls `body` with the mechanism and its parameter, which live as long as the call.
pub(super) fn with<T>(
    mechanism: &Mechanism,
    peer: &[u8],
    body: impl FnOnce(CK_MECHANISM) -> T,
) -> T {
    let kind = mechanism.number;
    let hash = hash_of(mechanism);
    let mut nonce = NONCE;
    let (mut iv, mut fixed) = (IV, FIXED);
    match mechanism.parameter() {
        ParameterForm::None
        | ParameterForm::KeyWrapIv
        | ParameterForm::Eddsa
        | ParameterForm::Taproot
        | ParameterForm::Bip32
        | ParameterForm::PublicValue
        | ParameterForm::SigningContext => body(plain(kind)),
        ParameterForm::Iv(length) => body(CK_MECHANISM {
            mechanism: kind,
            pParameter: iv.as_mut_ptr().cast(),
            ulParameterLen: length as CK_ULONG,
        }),
        ParameterForm::Counter => {
            let mut parameter = CK_AES_CTR_PARAMS { ulCounterBits: 128, cb: IV };
            body(with_parameter(kind, &mut parameter))
        }
        ParameterForm::Gcm => {
            let mut parameter = CK_GCM_PARAMS {
                pIv: nonce.as_mut_ptr(),
                ulIvLen: 12,
                ulIvBits: 96,
                pAAD: ptr::null_mut(),
                ulAADLen: 0,
                ulTagBits: 128,
            };
            if mechanism.kind == MechanismKind::AesGcmWithIv {
                (parameter.pIv, parameter.ulIvLen, parameter.ulIvBits) = (ptr::null_mut(), 0, 0);
            }
            body(with_parameter(kind, &mut parameter))
        }
        ParameterForm::Ccm => {
            let mut parameter = CK_CCM_PARAMS {
                ulDataLen: MESSAGE_BYTES as CK_ULONG,
                pNonce: nonce.as_mut_ptr(),
                ulNonceLen: 12,
                pAAD: ptr::null_mut(),
                ulAADLen: 0,
                ulMACLen: 16,
            };
            body(with_parameter(kind, &mut parameter))
        }
        ParameterForm::ChaCha20 => {
            let mut counter = [0; 4];
            let mut parameter = CK_CHACHA20_PARAMS {
                pBlockCounter: counter.as_mut_ptr(),
                blockCounterBits: 32,
                pNonce: nonce.as_mut_ptr(),
                ulNonceBits: 96,
            };
            body(with_parameter(kind, &mut parameter))
        }
        ParameterForm::ChaCha20Poly1305 => {
            let mut parameter = CK_SALSA20_CHACHA20_POLY1305_PARAMS {
                pNonce: nonce.as_mut_ptr(),
                ulNonceLen: 12,
                pAAD: ptr::null_mut(),
                ulAADLen: 0,
            };
            body(with_parameter(kind, &mut parameter))
        }
        ParameterForm::EncryptData { iv: true } => {
            let mut data = DATA;
            let mut parameter = CK_AES_CBC_ENCRYPT_DATA_PARAMS {
                iv: IV,
                pData: data.as_mut_ptr(),
                length: data.len() as CK_ULONG,
            };
            body(with_parameter(kind, &mut parameter))
        }
        ParameterForm::EncryptData { iv: false } => {
            let mut data = DATA;
            let mut parameter = CK_KEY_DERIVATION_STRING_DATA {
                pData: data.as_mut_ptr(),
                ulLen: data.len() as CK_ULONG,
            };
            body(with_parameter(kind, &mut parameter))
        }
        ParameterForm::MacLength => {
            let mut length: CK_ULONG = 8;
            body(with_parameter(kind, &mut length))
        }
        ParameterForm::Pss => {
            let mut parameter = CK_RSA_PKCS_PSS_PARAMS {
                hashAlg: hash.mechanism(),
                mgf: mgf(hash).mgf().unwrap_or(CKG_MGF1_SHA256),
                sLen: hash.len() as CK_ULONG,
            };
            body(with_parameter(kind, &mut parameter))
        }
        ParameterForm::Oaep => body(with_parameter(kind, &mut oaep())),
        ParameterForm::RsaAes => {
            let mut oaep = oaep();
            let mut parameter =
                CK_RSA_AES_KEY_WRAP_PARAMS { ulAESKeyBits: 256, pOAEPParams: &mut oaep };
            body(with_parameter(kind, &mut parameter))
        }
        ParameterForm::CounterKdf => counter_kdf(kind, &mut fixed, body),
        ParameterForm::Hkdf => {
            let mut parameter = CK_HKDF_PARAMS {
                bExtract: CK_TRUE,
                bExpand: CK_TRUE,
                prfHashMechanism: CKM_SHA256,
                ulSaltType: CKF_HKDF_SALT_DATA,
                pSalt: iv.as_mut_ptr(),
                ulSaltLen: iv.len() as CK_ULONG,
                hSaltKey: 0,
                pInfo: fixed.as_mut_ptr(),
                ulInfoLen: fixed.len() as CK_ULONG,
            };
            body(with_parameter(kind, &mut parameter))
        }
        ParameterForm::Pbkdf2 => {
            let mut password = *b"password";
            let mut parameter = CK_PKCS5_PBKD2_PARAMS2 {
                saltSource: CKZ_SALT_SPECIFIED,
                pSaltSourceData: iv.as_mut_ptr().cast(),
                ulSaltSourceDataLen: iv.len() as CK_ULONG,
                iterations: CK_ULONG::from(ITERATIONS),
                prf: CKP_PKCS5_PBKD2_HMAC_SHA256,
                pPrfData: ptr::null_mut(),
                ulPrfDataLen: 0,
                pPassword: password.as_mut_ptr(),
                ulPasswordLen: password.len() as CK_ULONG,
            };
            body(with_parameter(kind, &mut parameter))
        }
        ParameterForm::Ecdh => {
            let mut parameter = CK_ECDH1_DERIVE_PARAMS {
                kdf: CKD_NULL,
                ulSharedDataLen: 0,
                pSharedData: ptr::null_mut(),
                ulPublicDataLen: peer.len() as CK_ULONG,
                pPublicData: peer.as_ptr().cast_mut(),
            };
            body(with_parameter(kind, &mut parameter))
        }
        ParameterForm::HashSigningContext => {
            let mut parameter = CK_HASH_SIGN_ADDITIONAL_CONTEXT {
                hash: hash.mechanism(),
                ..CK_HASH_SIGN_ADDITIONAL_CONTEXT::default()
            };
            body(with_parameter(kind, &mut parameter))
        }
    }
}

/// With SHA-1, the only hash that SoftHSM2 takes here; the time is RSA's.
fn oaep() -> CK_RSA_PKCS_OAEP_PARAMS {
    CK_RSA_PKCS_OAEP_PARAMS {
        hashAlg: CKM_SHA_1,
        mgf: CKG_MGF1_SHA1,
        source: CKZ_DATA_SPECIFIED,
        pSourceData: ptr::null_mut(),
        ulSourceDataLen: 0,
    }
}

/// Counter, then the fixed input: in PKCS#11's form, or in AWS's.
fn counter_kdf<T>(
    kind: CK_MECHANISM_TYPE,
    fixed: &mut [u8; 13],
    body: impl FnOnce(CK_MECHANISM) -> T,
) -> T {
    let part = |kind, value: *mut std::ffi::c_void, length: usize| CK_PRF_DATA_PARAM {
        type_: kind,
        pValue: value,
        ulValueLen: length as CK_ULONG,
    };
    let text = fixed.as_mut_ptr().cast();
    if kind == CKM_CLOUDHSM_SP800_108_COUNTER_KDF {
        #[repr(C)]
        struct Parameter {
            prf: CK_MECHANISM_TYPE,
            count: CK_ULONG,
            parts: *mut CK_PRF_DATA_PARAM,
        }
        let mut bits: CK_ULONG = 32;
        let counter = part(1, (&raw mut bits).cast(), size_of::<CK_ULONG>());
        let mut parts = [counter, part(3, text, fixed.len())];
        let mut parameter = Parameter { prf: CKM_SHA256_HMAC, count: 2, parts: parts.as_mut_ptr() };
        return body(with_parameter(kind, &mut parameter));
    }
    let mut format = CK_SP800_108_COUNTER_FORMAT { bLittleEndian: CK_FALSE, ulWidthInBits: 32 };
    let length = size_of::<CK_SP800_108_COUNTER_FORMAT>();
    let counter = part(CK_SP800_108_ITERATION_VARIABLE, (&raw mut format).cast(), length);
    let mut parts = [counter, part(CK_SP800_108_BYTE_ARRAY, text, fixed.len())];
    let mut parameter = CK_SP800_108_KDF_PARAMS {
        prfType: CKM_SHA256_HMAC,
        ulNumberOfDataParams: 2,
        pDataParams: parts.as_mut_ptr(),
        ulAdditionalDerivedKeys: 0,
        pAdditionalDerivedKeys: ptr::null_mut(),
    };
    body(with_parameter(kind, &mut parameter))
}
