//! C_Sign by itself. `cryptoki` has it only together with C_SignInit, and a key with CKA_ALWAYS_AUTHENTICATE needs a login
//! between the two.

use std::path::Path;

use cryptoki::context::Function;
use cryptoki::error::{Error, Result, Rv};
use cryptoki::session::Session;
use cryptoki_sys::CK_ULONG;

/// RSA-8192's. There is no query for the length, since some cards take that for the one signature of a login.
const SIGNATURE_BYTES_MAX: usize = 1024;

/// Signs `data` in a session that has had its C_SignInit. `module` is the path from which the session's module was loaded.
///
/// # Errors
/// The module's.
pub fn finish_signature(module: &Path, session: &Session, data: &[u8]) -> Result<Vec<u8>> {
    // SAFETY: the session keeps this library loaded, so loading it again runs none of its code.
    let library = unsafe { cryptoki_sys::Pkcs11::new(module) }?;
    library.C_GetFunctionList.as_ref().map_err(|_| Error::NullFunctionPointer)?;
    let mut list = std::ptr::null_mut();
    // SAFETY: the function exists, and gets the address of a pointer.
    Rv::from(unsafe { library.C_GetFunctionList(&raw mut list) })
        .into_result(Function::GetFunctionList)?;
    // SAFETY: by PKCS#11's contract, the list is valid while the library is loaded.
    let sign =
        unsafe { list.as_ref() }.and_then(|it| it.C_Sign).ok_or(Error::NullFunctionPointer)?;
    let mut signature = vec![0; SIGNATURE_BYTES_MAX];
    let (data_bytes, mut length) = (data.len().try_into()?, SIGNATURE_BYTES_MAX as CK_ULONG);
    // SAFETY: both buffers have the given lengths, and C_Sign does not write to the data.
    let result = unsafe {
        sign(
            session.handle(),
            data.as_ptr().cast_mut(),
            data_bytes,
            signature.as_mut_ptr(),
            &raw mut length,
        )
    };
    Rv::from(result).into_result(Function::Sign)?;
    signature.truncate(length.try_into()?);
    Ok(signature)
}
