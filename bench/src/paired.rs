//! The ratio of two sides that ran in paired rounds, with its confidence interval.

use crate::report::median;

/// The chance that the true median lies beyond one end of the interval.
const TAIL: f64 = 0.025;

/// The median of the rounds' ratios, and its 95 % interval.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct PairedRatio {
    pub(crate) median: f64,
    pub(crate) low: f64,
    pub(crate) high: f64,
}

impl PairedRatio {
    /// The interval is the sign test's, which assumes nothing about the noise: a stall spoils one round only. It takes
    /// 6 to 1,000 rounds.
    pub(crate) fn of(ours: &[f64], theirs: &[f64]) -> Self {
        let mut ratios: Vec<f64> = ours.iter().zip(theirs).map(|(a, b)| a / b).collect();
        ratios.sort_by(f64::total_cmp);
        let rounds = ratios.len();
        // The binomial chance that exactly, and at most, `below` ratios are below the true median.
        let mut exactly = 0.5_f64.powf(rounds as f64);
        let (mut below, mut at_most) = (0, exactly);
        while at_most <= TAIL {
            exactly *= (rounds - below) as f64 / (below + 1) as f64;
            at_most += exactly;
            below += 1;
        }
        Self { median: median(&ratios), low: ratios[below - 1], high: ratios[rounds - below] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_has_the_ranks_of_the_sign_test() {
        for (rounds, low, high) in
            [(6, 1.0, 6.0), (11, 2.0, 10.0), (21, 6.0, 16.0), (41, 14.0, 28.0)]
        {
            let ours: Vec<f64> = (1..=rounds).rev().map(|rank| f64::from(2 * rank)).collect();
            let ratio = PairedRatio::of(&ours, &vec![2.0; ours.len()]);
            assert_eq!(ratio, PairedRatio { median: f64::from(rounds / 2 + 1), low, high });
        }
    }
}
