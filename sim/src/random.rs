//! All of a run's randomness, from one seed.

use strongroom_cluster::SplitMix64;

/// A stream of random numbers.
#[derive(Clone, Debug)]
pub struct SeededRng(SplitMix64);

impl SeededRng {
    /// The stream of a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(SplitMix64(seed ^ 0x5374_726f_6e67_726d))
    }

    /// A separate stream for one part of the world, so that its draws affect no other part.
    #[must_use]
    pub fn fork(&self, part: u64) -> Self {
        let mut fork = Self(SplitMix64(self.0.0 ^ part.wrapping_mul(0xd1b5_4a32_d192_ed03)));
        fork.draw();
        fork
    }

    /// Any number.
    pub fn draw(&mut self) -> u64 {
        self.0.draw()
    }

    /// A number below `bound`; 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        if bound == 0 { 0 } else { self.draw() % bound }
    }

    /// A number from `low` to `high`, both included.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low) + 1)
    }

    /// True with a probability of `per_mille` in 1,000.
    pub fn chance(&mut self, per_mille: u64) -> bool {
        self.below(1000) < per_mille
    }

    /// A random element; `None` if the slice is empty.
    pub fn pick<'a, T>(&mut self, among: &'a [T]) -> Option<&'a T> {
        let at = usize::try_from(self.below(among.len() as u64)).unwrap_or(0);
        among.get(at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_one_stream_and_its_parts_do_not_disturb_each_other() {
        let (mut one, mut again) = (SeededRng::new(7), SeededRng::new(7));
        assert_eq!(one.draw(), again.draw());
        let before = one.fork(1).draw();
        one.fork(2).draw();
        assert_eq!(one.fork(1).draw(), before);
        assert_ne!(one.fork(2).draw(), before);
        assert!((0..1000).all(|_| (3..=5).contains(&one.between(3, 5))));
    }
}
