//! `strongroom upgrade`: restarts the HSMs one by one with the installed program, so that applications notice nothing.

use std::fs::{File, TryLockError};
use std::slice::from_ref;
use std::thread;
use std::time::{Duration, Instant};

use crate::administration::Administration;
use crate::error::Error;
use crate::region::{Description, HsmDescription, Region};
use crate::steps::{Steps, say};
use crate::{control, fleet, kms, members};

/// The time for HSMs to report their new software's level.
const PATIENCE: Duration = Duration::from_secs(15);
const ASK_AGAIN: Duration = Duration::from_millis(100);

/// Restarts the region's control plane, if `up` has started it, and all HSMs, those of the control plane's clusters
/// too; with `raise`, their logs then use this version's new features.
///
/// # Errors
/// If there are none, or one does not come back: the others go on as they were.
pub(crate) fn run(region: &Region, raise: bool) -> Result<(), Error> {
    let own = region.find()?.map(|description| (region.clone(), description));
    let clusters: Vec<_> = own.iter().cloned().chain(region.made_clusters()?).collect();
    if clusters.is_empty() {
        return Err(Error::NoRegion(region.dir().to_owned()));
    }
    let _one_at_a_time = begin(region)?;
    let mut steps = Steps::begin();
    // The HSMs are upgraded even if an API does not come back.
    let mut failures = Vec::new();
    if let Some((_, description)) = &own {
        fleet::check_seal(&description.seal)?;
        if control::stop(region)? {
            failures.extend(control::start_beside(region, description, false, &mut steps).err());
        }
        if kms::beside::stop(region)? {
            failures.extend(kms::beside::start(region, description, false, &mut steps).err());
        }
    }
    for (cluster, description) in &clusters {
        say(format_args!("{}", description.cluster_id));
        let hsms = description.staying();
        if members::statuses(cluster, &hsms).iter().all(Result::is_err) {
            steps.done("none of its HSMs runs: the next start will use this program");
            continue;
        }
        restart(cluster, description, &hsms, &mut steps)?;
        agree(cluster, &hsms, raise, &mut steps)?;
    }
    match failures.is_empty() {
        true => Ok(()),
        false => Err(Error::Broken(failures.iter().map(Error::to_string).collect())),
    }
}

/// Takes the lock that marks a running upgrade.
///
/// # Errors
/// If another upgrade is running.
fn begin(region: &Region) -> Result<File, Error> {
    let path = region.dir().join("upgrade.lock");
    let file = File::create(&path).map_err(Error::file(&path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            Err(Error::Usage("another `strongroom upgrade` is under way here".to_owned()))
        }
        Err(TryLockError::Error(e)) => Err(Error::file(&path)(e)),
    }
}

/// Whether an upgrade is under way: HSMs that are gone come back.
pub(crate) fn is_under_way(region: &Region) -> bool {
    begin(region).is_err()
}

/// Restarts each HSM when all others are well; the leader last, so that it hands over once.
fn restart(
    region: &Region,
    description: &Description,
    hsms: &[HsmDescription],
    steps: &mut Steps,
) -> Result<(), Error> {
    let settle = |steps: &mut Steps| members::settle(region, &description.cluster_id, hsms, steps);
    settle(steps)?;
    let (_, status) = members::speaker(region, hsms)?;
    let leads = |hsm: &&HsmDescription| hsm.hsm_id == status.leader;
    let following = hsms.iter().filter(|hsm| !leads(hsm));
    for hsm in following.chain(hsms.iter().filter(leads)) {
        let before = Administration::connect(region, hsm)?.status()?;
        let stopped = fleet::stop(region, from_ref(hsm)).pop();
        stopped.transpose()?;
        let start = || fleet::start(region, description, from_ref(hsm), false).pop().transpose();
        // The control plane may have been as quick: then the second look finds it running.
        let started = start().or_else(|_| start());
        // If only the control plane has the passphrase, it restarts the HSM.
        if fleet::check_seal(&description.seal).is_ok() {
            started?;
        }
        let deadline = Instant::now() + PATIENCE;
        while fleet::has_ended(region, hsm) && Instant::now() < deadline {
            thread::sleep(ASK_AGAIN);
        }
        settle(steps)?;
        let after = Administration::connect(region, hsm)?.status()?;
        let (old, new) = (before.release(), after.release());
        steps.done(format_args!("{} restarted, version {new} (was {old})", hsm.hsm_id));
    }
    Ok(())
}

/// Says whether the cluster's log could use this version's new features; with `raise`, it does.
fn agree(
    region: &Region,
    hsms: &[HsmDescription],
    raise: bool,
    steps: &mut Steps,
) -> Result<(), Error> {
    let with_keys: Vec<_> = hsms.iter().filter(|hsm| !hsm.witness).cloned().collect();
    let deadline = Instant::now() + PATIENCE;
    loop {
        let statuses = members::statuses(region, &with_keys);
        let statuses = statuses.into_iter().collect::<Result<Vec<_>, _>>()?;
        let level = statuses.iter().map(|status| status.level).max().unwrap_or_default();
        let known = statuses.iter().map(|status| status.level_known).min().unwrap_or_default();
        if known <= level {
            steps.done(format_args!("the log is at level {level}, the newest that all HSMs know"));
            return Ok(());
        }
        if !raise {
            steps.done(format_args!(
                "the log stays at level {level}, so that the older version can come back; `strongroom \
                 upgrade --raise{}` goes on to level {known}",
                region.option()
            ));
            return Ok(());
        }
        let (mut speaker, _) = members::speaker(region, &with_keys)?;
        speaker.raise_level()?;
        if Instant::now() > deadline {
            let problem = format!("the HSMs have not agreed on level {known}");
            return Err(Error::Program { program: "the upgrade", problem });
        }
        thread::sleep(ASK_AGAIN);
    }
}
