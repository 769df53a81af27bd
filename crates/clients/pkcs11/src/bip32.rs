//! C_DeriveKey by CKM_BIP32_MASTER_DERIVE and CKM_BIP32_CHILD_DERIVE, whose templates and results are in the parameter.

use cryptoki_sys::*;
use strongroom_client::Call;
use strongroom_crypto::bip32::{
    CKR_BIP32_CHILD_INDEX_INVALID, CKR_BIP32_INVALID_HARDENED_DERIVATION, HARDENED,
};
use strongroom_wire::message::DeriveKeyPair;

use crate::abi::wallets::Bip32Params;
use crate::error::{Ckr, Result};
use crate::hsm::key_handle;
use crate::module::{narrow, wide};
use crate::object::admitted;
use crate::session::Session;

/// Returns the private key, or the public key if the base key is public.
pub(crate) fn derive(
    session: &Session<'_>,
    mut params: Bip32Params<'_>,
    base_key: CK_OBJECT_HANDLE,
) -> Result<CK_OBJECT_HANDLE> {
    session.module.check_offered(narrow(params.mechanism), CKF_DERIVE)?;
    let mut fail_at = |step: usize, code| {
        if let Some(index) = &mut params.path_error_index {
            index.set(narrow(step as u64));
        }
        Ckr(narrow(code))
    };
    let index = |(step, index): (usize, &CK_ULONG)| {
        u32::try_from(*index).map_err(|_| fail_at(step, CKR_BIP32_CHILD_INDEX_INVALID))
    };
    let path: Vec<u32> = params.path.iter().enumerate().map(index).collect::<Result<_>>()?;
    let request = DeriveKeyPair {
        handle: session.wire_handle(base_key),
        mechanism: params.mechanism,
        path: path.clone(),
        is_absolute: false,
        public_template: Some(admitted(session, params.public)?),
        private_template: Some(admitted(session, params.private)?),
    };
    let pair = match session.hsm().derive_key_pair(request) {
        Err(Ckr(code)) if wide(code) == CKR_BIP32_INVALID_HARDENED_DERIVATION => {
            // A public key can't take a hardened step. A private key fails only on Ed25519, at an unhardened one.
            let class = session
                .hsm()
                .get_attributes(session.wire_handle(base_key), vec![wide(CKA_CLASS)])?;
            let is_public = class[0].value == wide(CKO_PUBLIC_KEY).to_le_bytes();
            let step = path.iter().position(|index| (*index >= HARDENED) == is_public);
            return Err(fail_at(step.unwrap_or(0), wide(code)));
        }
        answer => answer.map_err(key_handle)?,
    };
    let (public, private) =
        (session.program_handle(pair.public_handle), session.program_handle(pair.private_handle));
    params.handles.set([public, private]);
    Ok(if private == CK_INVALID_HANDLE { public } else { private })
}
