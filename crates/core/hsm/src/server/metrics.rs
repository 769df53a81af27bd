//! Counts client requests and their latencies.
//!
//! Each connection counts by itself: its thread alone writes its counters, so that counting takes no lock
//! and no cache line that another thread writes. They are added up when the provisioner asks.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_wire::admin::LatencyCount;

use crate::lock;

/// Four for each doubling, from a microsecond to a quarter of a minute.
const BUCKETS: usize = 96;

/// One connection's counters.
#[repr(align(64))]
pub(crate) struct ConnectionCounters {
    requests: AtomicU64,
    refused: AtomicU64,
    microseconds: AtomicU64,
    buckets: [AtomicU64; BUCKETS],
}

/// The counters of all connections since the process started.
static METERS: Mutex<CounterRegistry> =
    Mutex::new(CounterRegistry { open: Vec::new(), ended: CounterTotals::NOTHING });

struct CounterRegistry {
    open: Vec<Arc<ConnectionCounters>>,
    /// The sum over closed connections.
    ended: CounterTotals,
}

/// Counters added up.
#[derive(Clone)]
pub(crate) struct CounterTotals {
    /// Requests that were answered.
    pub(crate) requests: u64,
    /// Those of them that failed.
    pub(crate) refused: u64,
    /// Their total time.
    pub(crate) microseconds: u64,
    buckets: [u64; BUCKETS],
}

impl CounterTotals {
    const NOTHING: Self = Self { requests: 0, refused: 0, microseconds: 0, buckets: [0; BUCKETS] };

    fn add(&mut self, meter: &ConnectionCounters) {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        self.requests += read(&meter.requests);
        self.refused += read(&meter.refused);
        self.microseconds += read(&meter.microseconds);
        for (sum, counter) in self.buckets.iter_mut().zip(&meter.buckets) {
            *sum += read(counter);
        }
    }

    /// The non-empty latency buckets.
    pub(crate) fn latencies(&self) -> Vec<LatencyCount> {
        let some = self.buckets.iter().enumerate().filter(|(_, count)| **count > 0);
        some.map(|(bucket, count)| LatencyCount {
            below_microseconds: floor(bucket + 1),
            count: *count,
        })
        .collect()
    }
}

/// The totals over all connections.
pub(crate) fn sum() -> CounterTotals {
    let meters = lock(&METERS);
    let mut sum = meters.ended.clone();
    meters.open.iter().for_each(|meter| sum.add(meter));
    sum
}

/// A connection's counters, which stay in the sum when it ends.
pub(crate) struct CounterGuard(Arc<ConnectionCounters>);

impl CounterGuard {
    pub(crate) fn new() -> Self {
        let meter = Arc::new(ConnectionCounters {
            requests: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            microseconds: AtomicU64::new(0),
            buckets: [const { AtomicU64::new(0) }; BUCKETS],
        });
        lock(&METERS).open.push(Arc::clone(&meter));
        Self(meter)
    }

    /// A request was answered.
    pub(crate) fn count(&self, took: Duration, refused: bool) {
        // Nobody else writes, so that reading and writing need not be one step.
        let add = |counter: &AtomicU64, more: u64| {
            counter.store(counter.load(Ordering::Relaxed).wrapping_add(more), Ordering::Relaxed);
        };
        let microseconds = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        add(&self.0.requests, 1);
        add(&self.0.refused, refused.into());
        add(&self.0.microseconds, microseconds);
        add(&self.0.buckets[bucket(microseconds)], 1);
    }
}

impl Drop for CounterGuard {
    fn drop(&mut self) {
        let mut meters = lock(&METERS);
        meters.ended.add(&self.0);
        meters.open.retain(|meter| !Arc::ptr_eq(meter, &self.0));
    }
}

/// The bucket of a latency: its power of two, and the two bits behind the first.
fn bucket(microseconds: u64) -> usize {
    if microseconds < 4 {
        return microseconds as usize;
    }
    let power = 63 - microseconds.leading_zeros() as usize;
    let bucket = (power - 1) * 4 + (microseconds >> (power - 2) & 3) as usize;
    bucket.min(BUCKETS - 1)
}

/// The least latency of a bucket, in microseconds.
fn floor(bucket: usize) -> u64 {
    if bucket < 4 { bucket as u64 } else { (4 + bucket as u64 % 4) << (bucket / 4 - 1) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_latency_is_in_the_bucket_whose_bounds_it_keeps() {
        for exponent in 0..24 {
            for more in [0, 1, 3, 7] {
                let latency = (1_u64 << exponent) + more;
                let bucket = bucket(latency);
                assert!(floor(bucket) <= latency && latency < floor(bucket + 1), "{latency}");
            }
        }
        assert_eq!(bucket(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn what_a_connection_has_done_stays_when_it_ends() {
        let before = sum();
        let one = CounterGuard::new();
        one.count(Duration::from_micros(10), false);
        one.count(Duration::from_micros(30), true);
        let mut own = CounterTotals::NOTHING;
        own.add(&one.0);
        assert_eq!((own.requests, own.refused, own.microseconds), (2, 1, 40));
        let counted: u64 = own.latencies().iter().map(|latency| latency.count).sum();
        assert_eq!(counted, 2);
        drop(one);
        // Other tests of this process count too.
        let now = sum();
        assert!(now.requests >= before.requests + 2 && now.refused > before.refused);
    }
}
