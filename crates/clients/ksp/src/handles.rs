//! Maps handles to objects.
//!
//! A handle is a number that is given once, never an address: one that was freed, or never given, is
//! NTE_INVALID_HANDLE, from whatever thread.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock, PoisonError, RwLock};

use strongroom_wire::wipe::Wiped;

use crate::key::Key;
use crate::provider::Provider;
use crate::status::{Result, Status};

/// A caller's NCRYPT_HANDLE.
pub(crate) type Handle = usize;

#[derive(Clone)]
enum Object {
    Provider(Arc<Provider>),
    Key(Arc<Key>),
    /// An agreed secret.
    Secret(Arc<Wiped>),
}

struct HandleTable {
    /// Odd, so that nobody takes one for an address that can be read.
    next: Handle,
    objects: HashMap<Handle, Object>,
}

static TABLE: LazyLock<RwLock<HandleTable>> =
    LazyLock::new(|| RwLock::new(HandleTable { next: 1, objects: HashMap::new() }));

fn add(object: Object) -> Handle {
    let mut table = TABLE.write().unwrap_or_else(PoisonError::into_inner);
    table.next += 2;
    let handle = table.next;
    table.objects.insert(handle, object);
    handle
}

pub(crate) fn add_provider(provider: Provider) -> Handle {
    add(Object::Provider(Arc::new(provider)))
}

pub(crate) fn add_key(key: Key) -> Handle {
    add(Object::Key(Arc::new(key)))
}

pub(crate) fn add_secret(secret: Wiped) -> Handle {
    add(Object::Secret(Arc::new(secret)))
}

fn find(handle: Handle) -> Option<Object> {
    TABLE.read().unwrap_or_else(PoisonError::into_inner).objects.get(&handle).cloned()
}

pub(crate) fn provider(handle: Handle) -> Result<Arc<Provider>> {
    match find(handle) {
        Some(Object::Provider(provider)) => Ok(provider),
        _ => Err(Status::INVALID_HANDLE),
    }
}

/// A key of a provider that is open.
pub(crate) fn key(of: Handle, handle: Handle) -> Result<Arc<Key>> {
    provider(of)?;
    match find(handle) {
        Some(Object::Key(key)) => Ok(key),
        _ => Err(Status::INVALID_HANDLE),
    }
}

/// An agreed secret of an open provider.
pub(crate) fn secret(of: Handle, handle: Handle) -> Result<Arc<Wiped>> {
    provider(of)?;
    match find(handle) {
        Some(Object::Secret(secret)) => Ok(secret),
        _ => Err(Status::INVALID_HANDLE),
    }
}

/// The handle means nothing from now on. Calls that have found its object go on with it.
pub(crate) fn remove(handle: Handle) {
    TABLE.write().unwrap_or_else(PoisonError::into_inner).objects.remove(&handle);
}
