//! The functions that OpenSSL offers a provider (provider-base(7)). We use reading and the error queue.

use std::ffi::{CString, c_char, c_int, c_void};

use zeroize::Zeroizing;

use super::param::Param;
use super::{DispatchEntry, DispatchSlot, text};
use crate::error::{ProviderError, Result};

type GetParams = unsafe extern "C" fn(*const c_void, *mut Param) -> c_int;
type NewError = unsafe extern "C" fn(*const c_void);
type SetDebug = unsafe extern "C" fn(*const c_void, *const c_char, c_int, *const c_char);
/// The last argument is a va_list. If a list is more than an address, C passes its address.
type SetError = unsafe extern "C" fn(*const c_void, u32, *const c_char, *mut c_void);
type BioReadFn = unsafe extern "C" fn(*mut c_void, *mut c_void, usize, *mut usize) -> c_int;

const GET_PARAMS: DispatchSlot<GetParams> = DispatchSlot::new(2);
const NEW_ERROR: DispatchSlot<NewError> = DispatchSlot::new(5);
const SET_ERROR_DEBUG: DispatchSlot<SetDebug> = DispatchSlot::new(6);
const VSET_ERROR: DispatchSlot<SetError> = DispatchSlot::new(7);
const BIO_READ_EX: DispatchSlot<BioReadFn> = DispatchSlot::new(42);

/// A private-key file is read up to this size: far more than any real one has.
const FILE_BYTES_MAX: usize = 64 * 1024;

/// OpenSSL's functions, and the handle that the provider passes to them. It lives as long as the provider is loaded, as
/// do all contexts that hold a copy.
#[derive(Clone, Copy)]
pub(super) struct CoreFunctions {
    handle: *const c_void,
    /// The OpenSSL that runs: major and minor.
    pub(super) version: (u32, u32),
    new_error: Option<NewError>,
    set_debug: Option<SetDebug>,
    set_error: Option<SetError>,
    read: Option<BioReadFn>,
}

impl CoreFunctions {
    /// # Safety
    /// Both are as OpenSSL gives them to OSSL_provider_init.
    pub(super) unsafe fn new(handle: *const c_void, table: *const DispatchEntry) -> Self {
        // SAFETY: OpenSSL's table has an end, and the functions that core_dispatch.h says.
        unsafe {
            Self {
                handle,
                version: version(handle, GET_PARAMS.find(table)),
                new_error: NEW_ERROR.find(table),
                set_debug: SET_ERROR_DEBUG.find(table),
                set_error: VSET_ERROR.find(table),
                read: BIO_READ_EX.find(table),
            }
        }
    }

    /// Puts an error into OpenSSL's queue.
    pub(super) fn raise(self, error: &ProviderError) {
        let (Some(new), Some(set_debug), Some(set)) =
            (self.new_error, self.set_debug, self.set_error)
        else {
            return;
        };
        // The message is a format string. Escape every conversion, since there are no arguments.
        let Ok(format) = CString::new(error.message.replace('%', "%%").replace('\0', "")) else {
            return;
        };
        let mut no_arguments = [0_u64; 4];
        // SAFETY: the handle is OpenSSL's own; all strings live during the calls, which copy them; the list
        // of arguments is not read.
        unsafe {
            new(self.handle);
            set_debug(self.handle, c"cloudhsm".as_ptr(), 0, c"".as_ptr());
            set(
                self.handle,
                error.reason as u32,
                format.as_ptr(),
                no_arguments.as_mut_ptr().cast(),
            );
        }
    }

    /// Reads everything. The result is wiped when dropped, as it may hold a private key.
    ///
    /// # Safety
    /// `source` is an OSSL_CORE_BIO of OpenSSL's.
    pub(super) unsafe fn read_all(self, source: *mut c_void) -> Result<Zeroizing<Vec<u8>>> {
        let read = self.read.ok_or("this OpenSSL does not let providers read files")?;
        // At its full size from the start: a buffer that grows would leave copies behind.
        let mut all = Zeroizing::new(vec![0; FILE_BYTES_MAX]);
        let mut length = 0;
        while length < all.len() {
            let (rest, mut more) = (&mut all[length..], 0);
            // SAFETY: the buffer has the size that is given, and `more` is a place for a length.
            if unsafe { read(source, rest.as_mut_ptr().cast(), rest.len(), &raw mut more) } != 1 {
                break;
            }
            length += more.min(rest.len());
        }
        all.truncate(length);
        Ok(all)
    }
}

/// The running OpenSSL's major and minor version; zeroes if unknown.
///
/// # Safety
/// As [`CoreFunctions::new`].
unsafe fn version(handle: *const c_void, ask: Option<GetParams>) -> (u32, u32) {
    let mut place: *const c_char = std::ptr::null();
    let mut params = [Param::text_for(c"openssl-version", &raw mut place), Param::END];
    // SAFETY: the handle is OpenSSL's own; it writes the address of a constant string to the place.
    let status = unsafe { ask.map_or(0, |ask| ask(handle, params.as_mut_ptr())) };
    // SAFETY: as above, or still null.
    let name = unsafe { text(place) }.filter(|_| status == 1).unwrap_or_default();
    let mut numbers = name.split('.').map_while(|part| part.parse().ok());
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
}
