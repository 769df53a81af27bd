//! The parameters of BIP-32 and BIP-341, as `include/strongroom_pkcs11.h` declares them.

use std::mem::offset_of;

use cryptoki_sys::*;
use strongroom_crypto::bip32::CKR_BIP32_INVALID_KEY_PATH_LEN;
use strongroom_crypto::mechanism::{CKM_BIP32_CHILD_DERIVE, CKM_BIP32_MASTER_DERIVE};

use super::mechanism::{Mechanism, pointed};
use super::raw::{InputBuffer, OutPointer, possible};
use super::template::Template;
use crate::error::{Ckr, Result};
use crate::module::{narrow, wide};

const PATH_STEPS_MAX: usize = 255;

/// The fields with which both of Luna's structures begin.
#[repr(C)]
#[derive(Clone, Copy)]
struct PairTemplates {
    public: *const CK_ATTRIBUTE,
    public_count: CK_ULONG,
    private: *const CK_ATTRIBUTE,
    private_count: CK_ULONG,
}

/// CK_BIP32_MASTER_DERIVE_PARAMS.
#[repr(C)]
#[derive(Clone, Copy)]
struct MasterDeriveParams {
    templates: PairTemplates,
    handles: [CK_OBJECT_HANDLE; 2],
}

/// CK_BIP32_CHILD_DERIVE_PARAMS.
#[repr(C)]
#[derive(Clone, Copy)]
struct ChildDeriveParams {
    templates: PairTemplates,
    path: *const CK_ULONG,
    path_length: CK_ULONG,
    handles: [CK_OBJECT_HANDLE; 2],
    path_error_index: CK_ULONG,
}

/// CK_STRONGROOM_TAPROOT_PARAMS.
#[repr(C)]
#[derive(Clone, Copy)]
struct TaprootParams {
    merkle_root: *const CK_BYTE,
    merkle_root_length: CK_ULONG,
}

/// Either of Luna's structures, with its pointers checked.
pub(crate) struct Bip32Params<'a> {
    pub(crate) mechanism: u64,
    pub(crate) public: Template<'a>,
    pub(crate) private: Template<'a>,
    /// Empty for a master key.
    pub(crate) path: Vec<CK_ULONG>,
    /// Receives the public and the private key.
    pub(crate) handles: OutPointer<'a, [CK_OBJECT_HANDLE; 2]>,
    /// Receives the position of a step that has failed.
    pub(crate) path_error_index: Option<OutPointer<'a, CK_ULONG>>,
}

impl Bip32Params<'_> {
    /// `None` for other mechanisms.
    ///
    /// # Safety
    /// As for [`Mechanism::required`]. The parameter of these two mechanisms is also writable.
    pub(super) unsafe fn read(pointer: *const CK_MECHANISM) -> Result<Option<Self>> {
        // SAFETY: this function's contract.
        let given = unsafe { Mechanism::required(pointer)? };
        // SAFETY: not null, as `required` has checked, and readable.
        let start = unsafe { pointer.read_unaligned() }.pParameter;
        let mechanism = wide(given.kind());
        let (templates, path, handles_offset, error_offset) = match mechanism {
            CKM_BIP32_MASTER_DERIVE => {
                // SAFETY: a C structure of integers and pointers.
                let raw: MasterDeriveParams = unsafe { given.parameter()?.as_structure()? };
                (raw.templates, Vec::new(), offset_of!(MasterDeriveParams, handles), None)
            }
            CKM_BIP32_CHILD_DERIVE => {
                // SAFETY: a C structure of integers and pointers.
                let raw: ChildDeriveParams = unsafe { given.parameter()?.as_structure()? };
                let steps = possible(raw.path.addr(), raw.path_length, size_of::<CK_ULONG>());
                let steps = steps.map_err(|_| Ckr(CKR_MECHANISM_PARAM_INVALID))?;
                if steps > PATH_STEPS_MAX {
                    return Err(Ckr(narrow(CKR_BIP32_INVALID_KEY_PATH_LEN)));
                }
                // SAFETY: readable for its length by this function's contract.
                let path = (0..steps).map(|step| unsafe { raw.path.add(step).read_unaligned() });
                let error_offset = offset_of!(ChildDeriveParams, path_error_index);
                (
                    raw.templates,
                    path.collect(),
                    offset_of!(ChildDeriveParams, handles),
                    Some(error_offset),
                )
            }
            _ => return Ok(None),
        };
        // SAFETY: the templates are readable, and the structure, whose size is checked, is writable by this function's contract.
        unsafe {
            Ok(Some(Self {
                mechanism,
                public: Template::new(templates.public, templates.public_count)?,
                private: Template::new(templates.private, templates.private_count)?,
                path,
                handles: OutPointer::new(start.byte_add(handles_offset).cast())?,
                path_error_index: error_offset
                    .map(|at| OutPointer::new(start.byte_add(at).cast()))
                    .transpose()?,
            }))
        }
    }
}

impl<'a> Mechanism<'a> {
    /// The parameter as CK_STRONGROOM_TAPROOT_PARAMS: the Merkle root.
    pub(crate) fn taproot(&self) -> Result<InputBuffer<'a>> {
        // SAFETY: a C structure of an integer and a pointer.
        let raw: TaprootParams = unsafe { self.parameter()?.as_structure()? };
        // SAFETY: readable for its length by the constructor's contract.
        unsafe { pointed(raw.merkle_root, raw.merkle_root_length) }
    }
}
