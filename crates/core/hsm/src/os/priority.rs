//! Runs an engine's slow work on threads of low priority, so that it does not delay signatures.

use std::sync::LazyLock;

use strongroom_engine::{LowPriority, SlowWorkPriority};

/// The nice value of slow work, relative to signatures. Under full load it gets about a tenth of a signing thread's time:
/// it costs the others little, and still ends.
const NICE: i32 = 10;
const NICE_MAX: i32 = 19;

/// The cores that this process may use. Read it before confinement, which hides a container's quota.
pub(crate) static CORES: LazyLock<u32> = LazyLock::new(|| {
    std::thread::available_parallelism()
        .map_or(1, |cores| u32::try_from(cores.get()).unwrap_or(u32::MAX))
});

/// Slow work leaves one core to other requests, if there are several.
pub(crate) fn low_priority() -> LowPriority {
    LowPriority { run, concurrency: (*CORES as usize - 1).max(1) }
}

/// Runs `work` on a thread of its own, because a thread cannot raise its priority again.
fn run(name: &str, priority: SlowWorkPriority, work: &(dyn Fn() + Sync)) {
    let at_low_priority = || {
        // If that fails, it runs at normal priority.
        let _ =
            rustix::process::nice(if priority == SlowWorkPriority::Low { NICE } else { NICE_MAX });
        work();
    };
    std::thread::scope(|scope| {
        match std::thread::Builder::new().name(name.to_owned()).spawn_scoped(scope, at_low_priority)
        {
            Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            Err(_) => work(),
        }
    });
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI32, Ordering};

    use super::*;

    #[test]
    fn work_runs_at_a_lower_priority_and_the_caller_keeps_its_own() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let (before, during) = (niceness(), AtomicI32::new(i32::MIN));
        run("test", SlowWorkPriority::Low, &|| during.store(niceness(), Ordering::Relaxed));
        assert_eq!(during.into_inner(), (before + NICE).min(19));
        assert_eq!(niceness(), before);
    }
}
