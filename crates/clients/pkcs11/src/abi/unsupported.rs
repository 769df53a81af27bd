//! Functions that exist only to fill the standard's tables: each answers CKR_FUNCTION_NOT_SUPPORTED (PKCS#11 2.40,
//! section 5.1: "a Cryptoki library need not support every function").

use cryptoki_sys::*;

use super::with_library;
use crate::error::Ckr;

macro_rules! unsupported {
    ($($name:ident($($argument:ty),+ $(,)?);)+) => {$(
        /// Answers CKR_FUNCTION_NOT_SUPPORTED.
        ///
        /// # Safety
        /// None is needed; the type is the standard's.
        #[unsafe(no_mangle)]
        pub(crate) unsafe extern "C" fn $name($(_: $argument),+) -> CK_RV {
            with_library(stringify!($name), |_| Err(Ckr(CKR_FUNCTION_NOT_SUPPORTED)))
        }
    )+};
}

// PKCS#11 3.2: nothing here runs in the background.
unsupported! {
    C_AsyncComplete(CK_SESSION_HANDLE, CK_UTF8CHAR_PTR, *mut CK_ASYNC_DATA);
    C_AsyncGetID(CK_SESSION_HANDLE, CK_UTF8CHAR_PTR, CK_ULONG_PTR);
    C_AsyncJoin(CK_SESSION_HANDLE, CK_UTF8CHAR_PTR, CK_ULONG, CK_BYTE_PTR, CK_ULONG);
}
