//! Object handles below 2^53, for personality `softhsm2`: its programs may keep a handle in a double.
//!
//! An HSM counts its session objects from a random large number. So a few upper halves cover all large handles, and the
//! module replaces each with its position in a list.

use std::sync::OnceLock;

/// Marks a replaced upper half. Smaller handles stay as they are.
const MAPPED_BIT: u64 = 1 << 52;
const LOWER_BITS: u32 = 32;
const LOWER_MASK: u64 = (1 << LOWER_BITS) - 1;

/// The upper halves seen so far. The list only grows, so reading it takes no lock.
#[derive(Default)]
pub(crate) struct HandleMap(OnceLock<Box<(u64, HandleMap)>>);

impl HandleMap {
    /// The handle that the program gets for one of the HSM's.
    pub(crate) fn shorten(&self, handle: u64) -> u64 {
        if handle < MAPPED_BIT {
            return handle;
        }
        let (upper, mut list, mut position) = (handle >> LOWER_BITS, self, 0);
        loop {
            let (known, rest) = &**list.0.get_or_init(|| Box::new((upper, Self::default())));
            if *known == upper {
                return MAPPED_BIT | position << LOWER_BITS | handle & LOWER_MASK;
            }
            (list, position) = (rest, position + 1);
        }
    }

    /// The way back. A handle that [`Self::shorten`] has not made stays, and names no object.
    pub(crate) fn restore(&self, handle: u64) -> u64 {
        let Some(offset) = handle.checked_sub(MAPPED_BIT) else { return handle };
        let mut uppers = std::iter::successors(self.0.get(), |it| it.1.0.get());
        let upper = uppers.nth((offset >> LOWER_BITS) as usize);
        upper.map_or(handle, |it| it.0 << LOWER_BITS | handle & LOWER_MASK)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handles_fit_a_double_and_come_back() {
        let map = HandleMap::default();
        let handles = [0, 7, MAPPED_BIT - 1, MAPPED_BIT, u64::MAX, 1 << 63 | 5, 1 << 63 | 6];
        let short = handles.map(|it| map.shorten(it));
        assert!(short.iter().all(|it| *it < 1 << 53));
        assert_eq!(short.map(|it| map.restore(it)), handles);
        assert_eq!(short[..3], handles[..3]);
        assert_eq!(map.restore(MAPPED_BIT | 9 << LOWER_BITS), MAPPED_BIT | 9 << LOWER_BITS);
    }
}
