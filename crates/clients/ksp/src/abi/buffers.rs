//! Memory that is given to callers, who give it back by NCryptFreeBuffer.
//!
//! Buffers are tracked by address, so a foreign address or a double free is an error, not a crash.

use std::collections::HashMap;
use std::ffi::c_void;
use std::sync::{Arc, LazyLock, Mutex};

use crate::enumeration::KeyEnumeration;
use crate::hsm::lock;
use crate::status::{Result, Status};

enum Buffer {
    /// Structures with their texts behind them, in words so that they are aligned. Only kept.
    Words { _words: Vec<u64> },
    /// The state of an enumeration; callers see an address and nothing behind it.
    List { _address: Vec<u64>, list: Arc<Mutex<KeyEnumeration>> },
}

static OUT: LazyLock<Mutex<HashMap<usize, Buffer>>> = LazyLock::new(Mutex::default);

/// Structures of C, with the texts that they point to.
pub(super) struct PackedStructures {
    words: Vec<u64>,
    texts: Vec<u16>,
    /// Which words are pointers to texts: the units before each.
    pointers: Vec<(usize, usize)>,
}

impl PackedStructures {
    pub(super) fn new() -> Self {
        Self { words: Vec::new(), texts: Vec::new(), pointers: Vec::new() }
    }

    /// A pointer to a text.
    pub(super) fn text(&mut self, text: &str) {
        self.pointers.push((self.words.len(), self.texts.len()));
        self.words.push(0);
        self.texts.extend(text.encode_utf16().chain([0]));
    }

    /// Two numbers of 32 bits.
    pub(super) fn numbers(&mut self, first: u32, second: u32) {
        self.words.push(u64::from(second) << 32 | u64::from(first));
    }

    /// Hands it over; the address is good until the caller frees it.
    pub(super) fn give(mut self) -> *mut c_void {
        let head = self.words.len();
        let units = self
            .texts
            .chunks(4)
            .map(|four| four.iter().rev().fold(0, |word, unit| word << 16 | u64::from(*unit)));
        self.words.extend(units);
        let start = self.words.as_mut_ptr();
        for (place, units_before) in self.pointers {
            self.words[place] = (start as usize + head * 8 + units_before * 2) as u64;
        }
        lock(&OUT).insert(start as usize, Buffer::Words { _words: self.words });
        start.cast()
    }
}

/// Hands an enumeration's state over.
pub(super) fn give_list(list: KeyEnumeration) -> *mut c_void {
    let mut address = vec![0];
    let start = address.as_mut_ptr();
    let list = Arc::new(Mutex::new(list));
    lock(&OUT).insert(start as usize, Buffer::List { _address: address, list });
    start.cast()
}

/// The enumeration whose state this is.
pub(super) fn list(state: *mut c_void) -> Result<Arc<Mutex<KeyEnumeration>>> {
    match lock(&OUT).get(&(state as usize)) {
        Some(Buffer::List { list, .. }) => Ok(Arc::clone(list)),
        _ => Err(Status::INVALID_PARAMETER),
    }
}

/// Takes memory back.
///
/// # Errors
/// NTE_INVALID_PARAMETER if none is out at this address.
pub(super) fn free(address: *mut c_void) -> Result {
    let buffer = lock(&OUT).remove(&(address as usize));
    buffer.map(drop).ok_or(Status::INVALID_PARAMETER)
}
