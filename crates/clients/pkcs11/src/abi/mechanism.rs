//! CK_MECHANISM and the structures that its parameter may be.

use cryptoki_sys::*;
use strongroom_crypto::mechanism::MechanismKind;
use strongroom_wire::limits::DATA_BYTES_MAX;

use super::messages::MessageParams;
use super::raw::{InputBuffer, IvBuffer};
use crate::error::{Ckr, Result};

/// A mechanism that the caller passes in.
#[derive(Clone, Copy)]
pub(crate) struct Mechanism<'a> {
    kind: CK_MECHANISM_TYPE,
    /// An error only if it is read: programs leave it uninitialised for mechanisms without a parameter.
    parameter: Result<InputBuffer<'a>>,
}

/// CK_GCM_PARAMS, with its pointers checked.
pub(crate) struct Gcm<'a> {
    /// The IV; may be empty.
    pub(crate) iv: InputBuffer<'a>,
    /// The caller's buffer, which receives an IV that the HSM generates.
    pub(crate) iv_place: Option<IvBuffer>,
    /// Additional data; may be empty.
    pub(crate) aad: InputBuffer<'a>,
    /// In bits.
    pub(crate) tag_bits: CK_ULONG,
}

/// The parameter of another authenticated cipher, with its pointers checked.
pub(crate) struct Aead<'a> {
    /// The nonce; may be empty.
    pub(crate) nonce: InputBuffer<'a>,
    /// Additional data; may be empty.
    pub(crate) aad: InputBuffer<'a>,
    /// In bytes.
    pub(crate) tag_bytes: CK_ULONG,
    /// The plaintext's length in bytes, if the parameter gives it.
    pub(crate) data_bytes: Option<CK_ULONG>,
}

/// The parameter of a key wrap by an authenticated cipher, with its pointers checked.
pub(crate) struct AeadWrap<'a> {
    /// The caller's nonce; may be empty.
    pub(crate) nonce: InputBuffer<'a>,
    /// Receives a generated nonce.
    pub(crate) nonce_place: Option<IvBuffer>,
    /// The number of leading bits that a generator keeps.
    pub(crate) fixed_bits: CK_ULONG,
    /// CKG_…
    pub(crate) generator: CK_GENERATOR_FUNCTION,
    /// Additional data; may be empty.
    pub(crate) aad: InputBuffer<'a>,
    /// In bits.
    pub(crate) tag_bits: CK_ULONG,
}

/// CK_CHACHA20_PARAMS, with its pointers checked.
pub(crate) struct ChaCha20<'a> {
    /// The block counter; may be empty.
    pub(crate) counter: InputBuffer<'a>,
    /// The nonce; may be empty.
    pub(crate) nonce: InputBuffer<'a>,
}

/// CK_RSA_PKCS_OAEP_PARAMS, with its pointer checked.
pub(crate) struct Oaep<'a> {
    /// CKM_SHA…
    pub(crate) hash: CK_MECHANISM_TYPE,
    /// CKG_MGF1_…
    pub(crate) mgf: CK_RSA_PKCS_MGF_TYPE,
    /// The label; may be empty.
    pub(crate) label: InputBuffer<'a>,
}

/// CK_ECDH1_DERIVE_PARAMS, with its pointers checked.
pub(crate) struct Ecdh<'a> {
    /// CKD_…
    pub(crate) kdf: CK_EC_KDF_TYPE,
    /// May be empty.
    pub(crate) shared_data: InputBuffer<'a>,
    /// The other side's public key.
    pub(crate) public_data: InputBuffer<'a>,
}

/// CK_GCM_PARAMS as headers before PKCS#11 2.40 had it, without `ulIvBits`; NSS and older Java
/// still pass it.
#[repr(C)]
#[derive(Clone, Copy)]
struct OldGcmParams {
    iv: *mut CK_BYTE,
    iv_length: CK_ULONG,
    aad: *mut CK_BYTE,
    aad_length: CK_ULONG,
    tag_bits: CK_ULONG,
}

impl<'a> Mechanism<'a> {
    /// Reads a mechanism; `None` if the pointer is null, which means something in Init calls.
    ///
    /// # Safety
    /// `pointer` is null, or a mechanism can be read at it, whose parameter is null or readable for
    /// its length, and what the parameter points to likewise (PKCS#11's structures); an IV buffer
    /// is writable until the operation has ended.
    pub(crate) unsafe fn new(pointer: *const CK_MECHANISM) -> Result<Option<Self>> {
        if pointer.is_null() {
            return Ok(None);
        }
        // SAFETY: not null, and readable by this function's contract.
        let raw = unsafe { pointer.read_unaligned() };
        // SAFETY: this function's contract.
        let parameter =
            unsafe { InputBuffer::new(raw.pParameter.cast_const().cast(), raw.ulParameterLen) };
        Ok(Some(Self {
            kind: raw.mechanism,
            parameter: parameter.map_err(|_| Ckr(CKR_MECHANISM_PARAM_INVALID)),
        }))
    }

    /// As [`Mechanism::new`], but refuses null.
    ///
    /// # Safety
    /// As for [`Mechanism::new`].
    pub(crate) unsafe fn required(pointer: *const CK_MECHANISM) -> Result<Self> {
        // SAFETY: this function's contract.
        unsafe { Self::new(pointer)? }.ok_or(Ckr(CKR_ARGUMENTS_BAD))
    }

    /// A mechanism with a separately passed parameter.
    ///
    /// # Safety
    /// As for [`Mechanism::new`], for the memory that the parameter points to.
    pub(super) unsafe fn with_parameter(
        kind: CK_MECHANISM_TYPE,
        parameter: InputBuffer<'a>,
    ) -> Self {
        Self { kind, parameter: Ok(parameter) }
    }

    /// The CKM_ number.
    pub(crate) fn kind(&self) -> CK_MECHANISM_TYPE {
        self.kind
    }

    /// The parameter's bytes.
    ///
    /// # Errors
    /// CKR_MECHANISM_PARAM_INVALID if pointer and length are impossible.
    pub(crate) fn parameter(&self) -> Result<InputBuffer<'a>> {
        self.parameter
    }

    /// The parameter as CK_RSA_PKCS_PSS_PARAMS.
    pub(crate) fn pss(&self) -> Result<CK_RSA_PKCS_PSS_PARAMS> {
        // SAFETY: a C structure of integers.
        unsafe { self.parameter?.as_structure() }
    }

    /// The parameter as CK_AES_CTR_PARAMS.
    pub(crate) fn ctr(&self) -> Result<CK_AES_CTR_PARAMS> {
        // SAFETY: a C structure of integers.
        unsafe { self.parameter?.as_structure() }
    }

    /// The parameter as a CK_ULONG.
    pub(crate) fn ulong(&self) -> Result<CK_ULONG> {
        // SAFETY: an integer.
        unsafe { self.parameter?.as_structure() }
    }

    /// The parameter as CK_CCM_PARAMS.
    pub(crate) fn ccm(&self) -> Result<Aead<'a>> {
        // SAFETY: a C structure of integers and pointers.
        let raw: CK_CCM_PARAMS = unsafe { self.parameter?.as_structure()? };
        Ok(Aead {
            // SAFETY: readable for its length by the constructor's contract.
            nonce: unsafe { pointed(raw.pNonce.cast_const(), raw.ulNonceLen)? },
            // SAFETY: readable for its length by the constructor's contract.
            aad: unsafe { pointed(raw.pAAD.cast_const(), raw.ulAADLen)? },
            tag_bytes: raw.ulMACLen,
            data_bytes: Some(raw.ulDataLen),
        })
    }

    /// The parameter as CK_SALSA20_CHACHA20_POLY1305_PARAMS.
    pub(crate) fn chacha20_poly1305(&self) -> Result<Aead<'a>> {
        // SAFETY: a C structure of integers and pointers.
        let raw: CK_SALSA20_CHACHA20_POLY1305_PARAMS = unsafe { self.parameter?.as_structure()? };
        Ok(Aead {
            // SAFETY: readable for its length by the constructor's contract.
            nonce: unsafe { pointed(raw.pNonce.cast_const(), poly1305_nonce(raw.ulNonceLen)?)? },
            // SAFETY: readable for its length by the constructor's contract.
            aad: unsafe { pointed(raw.pAAD.cast_const(), raw.ulAADLen)? },
            tag_bytes: 16,
            data_bytes: None,
        })
    }

    /// The parameter as CK_CHACHA20_PARAMS. Its lengths are in bits.
    pub(crate) fn chacha20(&self) -> Result<ChaCha20<'a>> {
        // SAFETY: a C structure of integers and pointers.
        let raw: CK_CHACHA20_PARAMS = unsafe { self.parameter?.as_structure()? };
        Ok(ChaCha20 {
            // SAFETY: readable for its length by the constructor's contract.
            counter: unsafe { pointed(raw.pBlockCounter.cast_const(), raw.blockCounterBits / 8)? },
            // SAFETY: readable for its length by the constructor's contract.
            nonce: unsafe { pointed(raw.pNonce.cast_const(), raw.ulNonceBits / 8)? },
        })
    }

    /// The parameter as CK_RSA_PKCS_OAEP_PARAMS.
    pub(crate) fn oaep(&self) -> Result<Oaep<'a>> {
        // SAFETY: a C structure of integers and a pointer.
        let raw: CK_RSA_PKCS_OAEP_PARAMS = unsafe { self.parameter?.as_structure()? };
        // A null source is a label of no bytes; CKZ_DATA_SPECIFIED names one.
        if raw.source != 0 && raw.source != CKZ_DATA_SPECIFIED {
            return Err(Ckr(CKR_MECHANISM_PARAM_INVALID));
        }
        Ok(Oaep {
            hash: raw.hashAlg,
            mgf: raw.mgf,
            // SAFETY: readable for its length by the constructor's contract.
            label: unsafe { pointed(raw.pSourceData.cast_const().cast(), raw.ulSourceDataLen)? },
        })
    }

    /// The parameter as CK_ECDH1_DERIVE_PARAMS.
    pub(crate) fn ecdh(&self) -> Result<Ecdh<'a>> {
        // SAFETY: a C structure of integers and pointers.
        let raw: CK_ECDH1_DERIVE_PARAMS = unsafe { self.parameter?.as_structure()? };
        Ok(Ecdh {
            kdf: raw.kdf,
            // SAFETY: readable for its length by the constructor's contract.
            shared_data: unsafe { pointed(raw.pSharedData.cast_const(), raw.ulSharedDataLen)? },
            // SAFETY: readable for its length by the constructor's contract.
            public_data: unsafe { pointed(raw.pPublicData.cast_const(), raw.ulPublicDataLen)? },
        })
    }

    /// The parameter as CK_EDDSA_PARAMS: phFlag and context.
    pub(crate) fn eddsa(&self) -> Result<(bool, InputBuffer<'a>)> {
        // SAFETY: a C structure of integers and a pointer.
        let raw: CK_EDDSA_PARAMS = unsafe { self.parameter?.as_structure()? };
        // SAFETY: readable for its length by the constructor's contract.
        let context = unsafe { pointed(raw.pContextData.cast_const(), raw.ulContextDataLen)? };
        Ok((raw.phFlag != CK_FALSE, context))
    }

    /// The parameter as CK_SIGN_ADDITIONAL_CONTEXT: hedging and context.
    pub(crate) fn signing_context(&self) -> Result<(CK_HEDGE_TYPE, InputBuffer<'a>)> {
        // SAFETY: a C structure of integers and a pointer.
        let raw: CK_SIGN_ADDITIONAL_CONTEXT = unsafe { self.parameter?.as_structure()? };
        // SAFETY: readable for its length by the constructor's contract.
        Ok((raw.hedgeVariant, unsafe { pointed(raw.pContext.cast_const(), raw.ulContextLen)? }))
    }

    /// The parameter as CK_HASH_SIGN_ADDITIONAL_CONTEXT: hedging, context and hash.
    pub(crate) fn hash_signing_context(
        &self,
    ) -> Result<(CK_HEDGE_TYPE, InputBuffer<'a>, CK_MECHANISM_TYPE)> {
        // SAFETY: a C structure of integers and a pointer.
        let raw: CK_HASH_SIGN_ADDITIONAL_CONTEXT = unsafe { self.parameter?.as_structure()? };
        // SAFETY: readable for its length by the constructor's contract.
        let context = unsafe { pointed(raw.pContext.cast_const(), raw.ulContextLen)? };
        Ok((raw.hedgeVariant, context, raw.hash))
    }

    /// The parameter as CK_GCM_PARAMS, new or old.
    pub(crate) fn gcm(&self) -> Result<Gcm<'a>> {
        let raw = if self.parameter?.len() == size_of::<OldGcmParams>() {
            // SAFETY: a C structure of integers and pointers.
            unsafe { self.parameter?.as_structure::<OldGcmParams>()? }
        } else {
            // SAFETY: a C structure of integers and pointers.
            let raw: CK_GCM_PARAMS = unsafe { self.parameter?.as_structure()? };
            OldGcmParams {
                iv: raw.pIv,
                iv_length: raw.ulIvLen,
                aad: raw.pAAD,
                aad_length: raw.ulAADLen,
                tag_bits: raw.ulTagBits,
            }
        };
        // SAFETY: readable for its length, and writable, by the constructor's contract.
        let (iv, iv_place) = unsafe { nonce(raw.iv, raw.iv_length)? };
        Ok(Gcm {
            iv,
            iv_place,
            // SAFETY: readable for its length by the constructor's contract.
            aad: unsafe { pointed(raw.aad.cast_const(), raw.aad_length)? },
            tag_bits: raw.tag_bits,
        })
    }
}

impl<'a> Mechanism<'a> {
    /// Whether the parameter is CK_GCM_WRAP_PARAMS or CK_CCM_WRAP_PARAMS, which C_WrapKey takes too.
    pub(crate) fn has_wrap_parameter(&self) -> bool {
        let size = match self.kind {
            CKM_AES_GCM => size_of::<CK_GCM_WRAP_PARAMS>(),
            CKM_AES_CCM => size_of::<CK_CCM_WRAP_PARAMS>(),
            _ => return false,
        };
        self.parameter.is_ok_and(|parameter| parameter.len() == size)
    }

    /// The parameter as CK_GCM_MESSAGE_PARAMS or CK_CCM_MESSAGE_PARAMS, if it is one of these.
    pub(crate) fn message(&self, operation: MechanismKind) -> Result<Option<MessageParams<'a>>> {
        let parameter = self.parameter?;
        let is_message = match operation {
            MechanismKind::AesCcm => parameter.len() == size_of::<CK_CCM_MESSAGE_PARAMS>(),
            MechanismKind::AesGcm if parameter.len() == size_of::<CK_GCM_MESSAGE_PARAMS>() => {
                // CK_GCM_PARAMS has the same size. It has a pointer and a length at the place where this has a small
                // number and a pointer.
                // SAFETY: a C structure of integers and pointers.
                let raw: CK_GCM_MESSAGE_PARAMS = unsafe { parameter.as_structure()? };
                match raw.ivGenerator {
                    CKG_NO_GENERATE => raw.pTag.addr() > DATA_BYTES_MAX,
                    generator => generator <= CKG_GENERATE_COUNTER_XOR,
                }
            }
            _ => false,
        };
        if !is_message {
            return Ok(None);
        }
        // SAFETY: the memory that the structure points to can be read and written by the constructor's contract.
        unsafe { MessageParams::read(operation, parameter) }.map(Some)
    }

    /// The parameter as CK_GCM_WRAP_PARAMS, or as CK_GCM_PARAMS, which has no generator.
    pub(crate) fn gcm_wrap(&self) -> Result<AeadWrap<'a>> {
        if self.parameter?.len() != size_of::<CK_GCM_WRAP_PARAMS>() {
            let Gcm { iv, iv_place, aad, tag_bits } = self.gcm()?;
            return Ok(AeadWrap {
                nonce: iv,
                nonce_place: iv_place,
                fixed_bits: 0,
                generator: CKG_NO_GENERATE,
                aad,
                tag_bits,
            });
        }
        // SAFETY: a C structure of integers and pointers.
        let raw: CK_GCM_WRAP_PARAMS = unsafe { self.parameter?.as_structure()? };
        // SAFETY: readable for its length, and writable, by the constructor's contract.
        let (nonce, nonce_place) = unsafe { nonce(raw.pIv, raw.ulIvLen)? };
        Ok(AeadWrap {
            nonce,
            nonce_place,
            fixed_bits: raw.ulIvFixedBits,
            generator: raw.ivGenerator,
            // SAFETY: readable for its length by the constructor's contract.
            aad: unsafe { pointed(raw.pAAD.cast_const(), raw.ulAADLen)? },
            tag_bits: raw.ulTagBits,
        })
    }

    /// The parameter as CK_CCM_WRAP_PARAMS, or as CK_CCM_PARAMS, which has no generator.
    pub(crate) fn ccm_wrap(&self) -> Result<AeadWrap<'a>> {
        if self.parameter?.len() != size_of::<CK_CCM_WRAP_PARAMS>() {
            let Aead { nonce, aad, tag_bytes, data_bytes: _ } = self.ccm()?;
            return Ok(AeadWrap {
                nonce,
                nonce_place: None,
                fixed_bits: 0,
                generator: CKG_NO_GENERATE,
                aad,
                tag_bits: tag_bytes.saturating_mul(8),
            });
        }
        // SAFETY: a C structure of integers and pointers.
        let raw: CK_CCM_WRAP_PARAMS = unsafe { self.parameter?.as_structure()? };
        // SAFETY: readable for its length, and writable, by the constructor's contract.
        let (nonce, nonce_place) = unsafe { nonce(raw.pNonce, raw.ulNonceLen)? };
        Ok(AeadWrap {
            nonce,
            nonce_place,
            fixed_bits: raw.ulNonceFixedBits,
            generator: raw.nonceGenerator,
            // SAFETY: readable for its length by the constructor's contract.
            aad: unsafe { pointed(raw.pAAD.cast_const(), raw.ulAADLen)? },
            tag_bits: raw.ulMACLen.saturating_mul(8),
        })
    }
}

/// The byte length of a ChaCha20-Poly1305 nonce. PKCS#11 3.2, section 6.61, counts bits, but many programs pass bytes.
/// No allowed length is ambiguous.
pub(super) fn poly1305_nonce(length: CK_ULONG) -> Result<CK_ULONG> {
    match length {
        12 | 96 => Ok(12),
        _ => Err(Ckr(CKR_MECHANISM_PARAM_INVALID)),
    }
}

/// A nonce, and its buffer for a generated one.
///
/// # Safety
/// As [`InputBuffer::new`]; the same bytes are writable until the operation has ended.
unsafe fn nonce<'a>(
    pointer: *mut u8,
    length: CK_ULONG,
) -> Result<(InputBuffer<'a>, Option<IvBuffer>)> {
    // SAFETY: this function's contract.
    let nonce = unsafe { pointed(pointer.cast_const(), length)? };
    let place = (nonce.len() > 0).then(|| {
        // SAFETY: this function's contract.
        unsafe { IvBuffer::new(pointer, nonce.len()) }
    });
    Ok((nonce, place))
}

/// Bytes that a parameter points to.
///
/// # Safety
/// As [`InputBuffer::new`].
pub(super) unsafe fn pointed<'a>(pointer: *const u8, length: CK_ULONG) -> Result<InputBuffer<'a>> {
    // SAFETY: this function's contract.
    unsafe { InputBuffer::new(pointer, length) }.map_err(|_| Ckr(CKR_MECHANISM_PARAM_INVALID))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A mechanism whose parameter is `structure`.
    pub(crate) fn mechanism<T>(kind: CK_MECHANISM_TYPE, structure: &mut T) -> CK_MECHANISM {
        CK_MECHANISM {
            mechanism: kind,
            pParameter: std::ptr::from_mut(structure).cast(),
            ulParameterLen: size_of::<T>() as CK_ULONG,
        }
    }

    fn read(raw: &CK_MECHANISM) -> Result<Mechanism<'_>> {
        // SAFETY: a live mechanism whose pointers are live, or refused unread.
        unsafe { Mechanism::required(raw) }
    }

    fn gcm_params() -> CK_GCM_PARAMS {
        CK_GCM_PARAMS {
            pIv: std::ptr::null_mut(),
            ulIvLen: 0,
            ulIvBits: 0,
            pAAD: std::ptr::null_mut(),
            ulAADLen: 0,
            ulTagBits: 128,
        }
    }

    #[test]
    fn a_parameter_of_another_size_is_refused() {
        let mut byte = 1u8;
        let raw = mechanism(CKM_RSA_PKCS_PSS, &mut byte);
        let read = read(&raw).unwrap();
        let invalid = Some(Ckr(CKR_MECHANISM_PARAM_INVALID));
        assert_eq!(read.pss().err(), invalid);
        assert_eq!(read.ctr().err(), invalid);
        assert_eq!(read.oaep().err(), invalid);
        assert_eq!(read.gcm().err(), invalid);
    }

    #[test]
    fn null_parameters_with_a_length_are_refused() {
        let raw = CK_MECHANISM {
            mechanism: CKM_AES_CBC,
            pParameter: std::ptr::null_mut(),
            ulParameterLen: 16,
        };
        let parameter = read(&raw).unwrap().parameter();
        assert_eq!(parameter.err(), Some(Ckr(CKR_MECHANISM_PARAM_INVALID)));
        // SAFETY: null is allowed.
        assert!(unsafe { Mechanism::new(std::ptr::null()) }.unwrap().is_none());
    }

    #[test]
    fn pointers_in_parameters_are_checked_like_any_other() {
        let mut byte = 1u8;
        for (pointer, length) in [(std::ptr::null_mut(), 12), (&raw mut byte, CK_ULONG::MAX)] {
            let mut iv = CK_GCM_PARAMS { pIv: pointer, ulIvLen: length, ..gcm_params() };
            assert!(read(&mechanism(CKM_AES_GCM, &mut iv)).unwrap().gcm().is_err());
            let mut aad = CK_GCM_PARAMS { pAAD: pointer, ulAADLen: length, ..gcm_params() };
            assert!(read(&mechanism(CKM_AES_GCM, &mut aad)).unwrap().gcm().is_err());
            let mut label = CK_RSA_PKCS_OAEP_PARAMS {
                hashAlg: CKM_SHA256,
                mgf: CKG_MGF1_SHA256,
                source: CKZ_DATA_SPECIFIED,
                pSourceData: pointer.cast(),
                ulSourceDataLen: length,
            };
            assert!(read(&mechanism(CKM_RSA_PKCS_OAEP, &mut label)).unwrap().oaep().is_err());
        }
    }

    #[test]
    fn a_chacha20_poly1305_nonce_has_its_length_in_bits_or_in_bytes() {
        let mut nonce = *b"twelve bytes";
        for (length, expected) in [(96, true), (12, true), (8, false), (64, false), (97, false)] {
            let mut params = CK_SALSA20_CHACHA20_POLY1305_PARAMS {
                pNonce: nonce.as_mut_ptr(),
                ulNonceLen: length,
                pAAD: std::ptr::null_mut(),
                ulAADLen: 0,
            };
            let raw = mechanism(CKM_CHACHA20_POLY1305, &mut params);
            let read = read(&raw).unwrap().chacha20_poly1305();
            assert_eq!(read.is_ok_and(|aead| aead.nonce.bytes() == b"twelve bytes"), expected);
        }
    }

    #[test]
    fn gcm_parameters_are_read_with_and_without_iv_bits() {
        let mut iv = *b"twelve bytes";
        let mut new = CK_GCM_PARAMS { pIv: iv.as_mut_ptr(), ulIvLen: 12, ..gcm_params() };
        let mut old = OldGcmParams {
            iv: new.pIv,
            iv_length: 12,
            aad: std::ptr::null_mut(),
            aad_length: 0,
            tag_bits: 96,
        };
        let raw = mechanism(CKM_AES_GCM, &mut new);
        let gcm = read(&raw).unwrap().gcm().unwrap();
        assert_eq!((gcm.iv.bytes(), gcm.tag_bits), (b"twelve bytes".as_slice(), 128));
        assert!(gcm.iv_place.is_some());
        let raw = mechanism(CKM_AES_GCM, &mut old);
        let gcm = read(&raw).unwrap().gcm().unwrap();
        assert_eq!((gcm.iv.bytes(), gcm.tag_bits), (b"twelve bytes".as_slice(), 96));
    }
}
