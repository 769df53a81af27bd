//! Randomness for time-outs. It differs between nodes, and repeats for a seed.

use std::sync::Mutex;
use std::time::Duration;

use crate::{Error, lock};

/// The SplitMix64 generator and its state: uniform, not cryptographic. The simulation uses it too.
#[derive(Clone, Debug)]
pub struct SplitMix64(pub u64);

impl SplitMix64 {
    /// The next number.
    pub fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

/// One node's random durations.
pub(crate) struct Jitter(Mutex<SplitMix64>);

impl Jitter {
    /// Uses the seed, or else the system's randomness.
    ///
    /// # Errors
    /// If the system has no randomness.
    pub(crate) fn new(seed: Option<u64>, node: u64) -> Result<Self, Error> {
        let seed = match seed {
            Some(seed) => seed ^ node.wrapping_mul(0x9e37_79b9_7f4a_7c15),
            None => {
                let mut bytes = [0; 8];
                strongroom_crypto::random(&mut bytes)?;
                u64::from_le_bytes(bytes)
            }
        };
        Ok(Self(Mutex::new(SplitMix64(seed))))
    }

    /// A duration from `min` up to `max`, in microseconds.
    pub(crate) fn between(&self, min: Duration, max: Duration) -> Duration {
        let micros = |d: Duration| u64::try_from(d.as_micros()).unwrap_or(u64::MAX);
        let span = micros(max).saturating_sub(micros(min)).max(1);
        let random = lock(&self.0).draw();
        Duration::from_micros(micros(min) + random % span)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_the_same_again_and_nodes_differ() {
        let (min, max) = (Duration::from_millis(150), Duration::from_millis(300));
        let draw = |seed, node| {
            let jitter = Jitter::new(Some(seed), node).unwrap();
            (0..20).map(|_| jitter.between(min, max)).collect::<Vec<_>>()
        };
        assert_eq!(draw(7, 1), draw(7, 1));
        assert_ne!(draw(7, 1), draw(7, 2));
        assert!(draw(7, 1).iter().all(|d| (min..max).contains(d)));
    }
}
