//! NCRYPT_KEY_STORAGE_FUNCTION_TABLE (ncrypt_provider.h, version 1.0), and the function that returns it.

use std::ffi::c_void;

use super::memory::{WideString, give, required};
use super::{guarded, keys, only, operations, providers, secrets};
use crate::handles::Handle;
use crate::status::Status;
use crate::{NAMES, start_log};

type GetPropertyFn =
    unsafe extern "system" fn(Handle, WideString, *mut u8, u32, *mut u32, u32) -> Status;
type KeyPropertyFn =
    unsafe extern "system" fn(Handle, Handle, WideString, *mut u8, u32, *mut u32, u32) -> Status;
type CreateKeyFn =
    unsafe extern "system" fn(Handle, *mut Handle, WideString, WideString, u32, u32) -> Status;
type EnumKeysFn = unsafe extern "system" fn(
    Handle,
    WideString,
    *mut *mut c_void,
    *mut *mut c_void,
    u32,
) -> Status;

/// On 64-bit systems the caller cleans up the arguments, so one function can replace all unsupported ones.
type UnsupportedFn = extern "system" fn() -> Status;

/// The functions, in the order in which ncrypt.dll finds them.
#[repr(C)]
pub(crate) struct FunctionTable {
    version: (u16, u16),
    open_provider: unsafe extern "system" fn(*mut Handle, WideString, u32) -> Status,
    open_key: unsafe extern "system" fn(Handle, *mut Handle, WideString, u32, u32) -> Status,
    create_persisted_key: CreateKeyFn,
    get_provider_property: GetPropertyFn,
    get_key_property: KeyPropertyFn,
    set_provider_property:
        unsafe extern "system" fn(Handle, WideString, *const u8, u32, u32) -> Status,
    set_key_property:
        unsafe extern "system" fn(Handle, Handle, WideString, *const u8, u32, u32) -> Status,
    finalize_key: extern "system" fn(Handle, Handle, u32) -> Status,
    delete_key: extern "system" fn(Handle, Handle, u32) -> Status,
    free_provider: extern "system" fn(Handle) -> Status,
    free_key: extern "system" fn(Handle, Handle) -> Status,
    free_buffer: extern "system" fn(*mut c_void) -> Status,
    encrypt: operations::CryptFn,
    decrypt: operations::CryptFn,
    is_alg_supported: unsafe extern "system" fn(Handle, WideString, u32) -> Status,
    enum_algorithms:
        unsafe extern "system" fn(Handle, u32, *mut u32, *mut *mut c_void, u32) -> Status,
    enum_keys: EnumKeysFn,
    import_key: keys::ImportKeyFn,
    export_key: keys::ExportKeyFn,
    sign_hash: operations::SignHashFn,
    verify_signature: operations::VerifySignatureFn,
    prompt_user: UnsupportedFn,
    notify_change_key: UnsupportedFn,
    secret_agreement: unsafe extern "system" fn(Handle, Handle, Handle, *mut Handle, u32) -> Status,
    derive_key: secrets::DeriveKeyFn,
    free_secret: extern "system" fn(Handle, Handle) -> Status,
}

static TABLE: FunctionTable = FunctionTable {
    version: (1, 0),
    open_provider: providers::open,
    open_key: keys::open,
    create_persisted_key: keys::create,
    get_provider_property: providers::get_property,
    get_key_property: keys::get_property,
    set_provider_property: providers::set_property,
    set_key_property: keys::set_property,
    finalize_key: keys::finalize,
    delete_key: keys::delete,
    free_provider: providers::free,
    free_key: keys::free,
    free_buffer: providers::free_buffer,
    encrypt: operations::encrypt,
    decrypt: operations::decrypt,
    is_alg_supported: providers::is_algorithm_supported,
    enum_algorithms: providers::enum_algorithms,
    enum_keys: providers::enum_keys,
    import_key: keys::import,
    export_key: keys::export,
    sign_hash: operations::sign_hash,
    verify_signature: operations::verify_signature,
    prompt_user: unsupported,
    notify_change_key: unsupported,
    secret_agreement: secrets::agree,
    derive_key: secrets::derive,
    free_secret: secrets::free,
};

/// For user prompts and key-change notifications, which this provider lacks.
extern "system" fn unsupported() -> Status {
    Status::NOT_SUPPORTED
}

/// Gives the table: the one function that ncrypt.dll looks for.
///
/// # Safety
/// `name` is null or a text of UTF-16 with a zero at its end, `table` is null or writable.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "system" fn GetKeyStorageInterface(
    name: WideString,
    table: *mut *const FunctionTable,
    flags: u32,
) -> Status {
    #[cfg(windows)]
    crate::windows::stay_loaded();
    start_log();
    guarded(|| {
        // NCRYPT_SILENT_FLAG and the like are for functions with something to ask.
        only(flags, 0)?;
        // SAFETY: the caller's promise.
        let name = unsafe { required(name) }?;
        if !NAMES.contains(&name.as_str()) {
            return Err(Status::INVALID_PARAMETER);
        }
        // SAFETY: the caller's promise.
        unsafe { give(table, &raw const TABLE) }
    })
}
