//! Functions on the provider itself.

use std::ffi::c_void;

use super::buffers::{self, PackedStructures};
use super::memory::{OutputBuffer, WideString, give, input, required};
use super::{MACHINE_KEY, SILENT, guarded, only};
use crate::algorithm::{ALGORITHMS, Algorithm};
use crate::enumeration::KeyEnumeration;
use crate::handles::{self, Handle};
use crate::hsm::lock;
use crate::property;
use crate::provider::Provider;
use crate::status::Status;

/// NCryptOpenStorageProvider.
///
/// # Safety
/// `name` is null or a text, `provider` is null or writable.
pub(super) unsafe extern "system" fn open(
    provider: *mut Handle,
    name: WideString,
    flags: u32,
) -> Status {
    guarded(|| {
        only(flags, SILENT)?;
        if provider.is_null() {
            return Err(Status::INVALID_PARAMETER);
        }
        // SAFETY: the caller's promise.
        let name = unsafe { required(name) }?;
        let handle = handles::add_provider(Provider::open(&name)?);
        // SAFETY: the caller's promise.
        unsafe { give(provider, handle) }
    })
}

/// NCryptFreeObject on a provider. Its keys are freed by themselves.
pub(super) extern "system" fn free(provider: Handle) -> Status {
    guarded(|| {
        handles::provider(provider)?;
        handles::remove(provider);
        Ok(())
    })
}

/// NCryptGetProperty on a provider.
///
/// # Safety
/// `name` is null or a text; `buffer` is null or writable for `size` bytes, `count` null or writable.
pub(super) unsafe extern "system" fn get_property(
    provider: Handle,
    name: WideString,
    buffer: *mut u8,
    size: u32,
    count: *mut u32,
    flags: u32,
) -> Status {
    guarded(|| {
        let provider = handles::provider(provider)?;
        only(flags, SILENT)?;
        // SAFETY: the caller's promise.
        let (name, output) = unsafe { (required(name)?, OutputBuffer::new(buffer, size, count)?) };
        output.write(&property::of_provider(&provider, &name)?)
    })
}

/// NCryptSetProperty on a provider.
///
/// # Safety
/// `name` is null or a text; `value` is null or readable for `length` bytes.
pub(super) unsafe extern "system" fn set_property(
    provider: Handle,
    name: WideString,
    value: *const u8,
    length: u32,
    flags: u32,
) -> Status {
    guarded(|| {
        let provider = handles::provider(provider)?;
        only(flags, SILENT)?;
        // SAFETY: the caller's promise.
        let (name, value) = unsafe { (required(name)?, input(value, length)?) };
        property::set_of_provider(&provider, &name, value)
    })
}

/// NCryptIsAlgSupported.
///
/// # Safety
/// `name` is null or a text.
pub(super) unsafe extern "system" fn is_algorithm_supported(
    provider: Handle,
    name: WideString,
    flags: u32,
) -> Status {
    guarded(|| {
        handles::provider(provider)?;
        only(flags, SILENT)?;
        // SAFETY: the caller's promise.
        let name = unsafe { required(name) }?;
        Algorithm::named(&name).map(|_| ()).ok_or(Status::NOT_SUPPORTED)
    })
}

/// NCryptEnumAlgorithms: an array of NCryptAlgorithmName.
///
/// # Safety
/// `count` and `enumeration` are null or writable.
pub(super) unsafe extern "system" fn enum_algorithms(
    provider: Handle,
    operations: u32,
    count: *mut u32,
    list: *mut *mut c_void,
    flags: u32,
) -> Status {
    guarded(|| {
        handles::provider(provider)?;
        only(flags, SILENT)?;
        if count.is_null() || list.is_null() {
            return Err(Status::INVALID_PARAMETER);
        }
        let mut found = PackedStructures::new();
        let mut number = 0;
        for algorithm in &ALGORITHMS {
            if operations == 0 || algorithm.operations & operations != 0 {
                found.text(algorithm.name);
                found.numbers(algorithm.class, algorithm.operations);
                found.numbers(0, 0);
                number += 1;
            }
        }
        if number == 0 {
            return Err(Status::NOT_SUPPORTED);
        }
        // SAFETY: the caller's promise.
        unsafe {
            give(count, number)?;
            give(list, found.give())
        }
    })
}

/// NCryptEnumKeys: one NCryptKeyName at each call.
///
/// # Safety
/// `scope` is null or a text; `name` and `state` are null or writable, and `state` points to null or to what
/// the call before has put there.
pub(super) unsafe extern "system" fn enum_keys(
    provider: Handle,
    scope: WideString,
    name: *mut *mut c_void,
    state: *mut *mut c_void,
    flags: u32,
) -> Status {
    guarded(|| {
        let provider = handles::provider(provider)?;
        only(flags, SILENT | MACHINE_KEY)?;
        if !scope.is_null() || name.is_null() || state.is_null() {
            return Err(Status::INVALID_PARAMETER);
        }
        // SAFETY: it is not null, and the caller promised the rest.
        let mut begun = unsafe { state.read_unaligned() };
        if begun.is_null() {
            begun = buffers::give_list(KeyEnumeration::begin(provider.hsm.clone())?);
            // SAFETY: as above.
            unsafe { give(state, begun) }?;
        }
        let list = buffers::list(begun)?;
        let next = lock(&list).next()?;
        let (label, algorithm) = next.ok_or(Status::NO_MORE_ITEMS)?;
        let mut found = PackedStructures::new();
        found.text(&label);
        found.text(algorithm.name);
        // No legacy key specification; a key of the machine.
        found.numbers(0, MACHINE_KEY);
        // SAFETY: the caller's promise.
        unsafe { give(name, found.give()) }
    })
}

/// NCryptFreeBuffer.
pub(super) extern "system" fn free_buffer(buffer: *mut c_void) -> Status {
    guarded(|| buffers::free(buffer))
}
