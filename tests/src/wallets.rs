//! BIP-32 and BIP-340 through a module, by the numbers and structures of `include/strongroom_pkcs11.h`.

use cryptoki_sys::*;

use crate::{Called, Module, attribute, with_parameter};

/// BIP-340.
pub const CKM_STRONGROOM_SCHNORR: CK_MECHANISM_TYPE = 0xD352_0001;
/// The bit of a hardened step.
pub const HARDENED: CK_ULONG = 1 << 31;
/// CKA_EC_PARAMS of secp256k1.
pub const SECP256K1: &[u8] = &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x0a];

const CKM_BIP32_MASTER_DERIVE: CK_MECHANISM_TYPE = 0x8000_0E00;
const CKM_BIP32_CHILD_DERIVE: CK_MECHANISM_TYPE = 0x8000_0E01;

#[repr(C)]
struct TemplateRef(*const CK_ATTRIBUTE, CK_ULONG);

#[repr(C)]
struct MasterParams {
    templates: [TemplateRef; 2],
    handles: [CK_OBJECT_HANDLE; 2],
}

#[repr(C)]
struct ChildParams {
    templates: [TemplateRef; 2],
    path: *const CK_ULONG,
    path_length: CK_ULONG,
    handles: [CK_OBJECT_HANDLE; 2],
    path_error_index: CK_ULONG,
}

impl Module {
    /// Derives a seed's master key if `path` is empty, or else a descendant. Templates and results are the public key's,
    /// then the private key's.
    ///
    /// # Errors
    /// The code of C_DeriveKey.
    pub fn derive_pair(
        &self,
        session: CK_SESSION_HANDLE,
        base: CK_OBJECT_HANDLE,
        path: &[CK_ULONG],
        templates: [&[CK_ATTRIBUTE]; 2],
    ) -> Called<[CK_OBJECT_HANDLE; 2]> {
        let templates = templates.map(|it| TemplateRef(it.as_ptr(), it.len() as CK_ULONG));
        if path.is_empty() {
            let mut params = MasterParams { templates, handles: [0; 2] };
            self.derive(session, with_parameter(CKM_BIP32_MASTER_DERIVE, &mut params), base, &[])?;
            return Ok(params.handles);
        }
        let (path, path_length) = (path.as_ptr(), path.len() as CK_ULONG);
        let mut params =
            ChildParams { templates, path, path_length, handles: [0; 2], path_error_index: 0 };
        self.derive(session, with_parameter(CKM_BIP32_CHILD_DERIVE, &mut params), base, &[])?;
        Ok(params.handles)
    }

    /// Generates a seed, and returns its private master key as a session object.
    ///
    /// # Errors
    /// The failed call's return code.
    pub fn master_key(&self, session: CK_SESSION_HANDLE) -> Called<CK_OBJECT_HANDLE> {
        let (length, derive): (CK_ULONG, _) = (32, attribute(CKA_DERIVE, &CK_TRUE));
        let seed = self.generate(
            session,
            crate::plain(CKM_GENERIC_SECRET_KEY_GEN),
            &[attribute(CKA_VALUE_LEN, &length), derive],
        )?;
        Ok(self.derive_pair(session, seed, &[], [&[], &[derive]])?[1])
    }
}
