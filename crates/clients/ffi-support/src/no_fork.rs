//! Replaces `fork` for [`log`](crate::log) on platforms without forks.

use std::sync::OnceLock;

/// A value of this process.
pub struct PerProcess<T: Sync + 'static> {
    value: OnceLock<T>,
    make: fn() -> T,
}

impl<T: Sync + 'static> PerProcess<T> {
    /// `make` makes it; no other process ever inherits it.
    pub const fn new(make: fn() -> T, _inherited: fn(&T)) -> Self {
        Self { value: OnceLock::new(), make }
    }

    /// The value.
    pub fn get(&'static self) -> &'static T {
        self.value.get_or_init(self.make)
    }
}
