//! `strongroom up`: from nothing to a region that has signed, or the same region started again, grown
//! or shrunk.
//!
//! Each step first checks whether it is done. So the next `up` finishes an interrupted one, and on a finished region it
//! only starts and signs.

use std::fs::{File, TryLockError};
use std::net::{IpAddr, Ipv4Addr};

use strongroom_hsm::{mode_name, new_hsm_id};

use crate::arguments::{ModeArgument, UpOptions};
use crate::error::Error;
use crate::places::{Place, place};
use crate::process::Process;
use crate::region::{Description, HsmDescription, Leaving, Region};
use crate::running::Running;
use crate::seal::SealArgument;
use crate::steps::{Steps, say};
use crate::{
    control, first_use, first_users, fleet, foreground, kms, libraries, moving, owner,
    private_folder, remembered,
};

/// How often `up` begins again because an HSM has ended meanwhile.
const RESTARTS_MAX: usize = 3;
/// The first HSM's default address.
const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 1, 10));
/// The default number of HSMs.
const HSMS: usize = 3;

/// Sets the region up and runs it.
///
/// # Errors
/// A step failed. Earlier steps stay done.
pub(crate) fn run(options: &UpOptions) -> Result<(), Error> {
    let region = options.region.region();
    let mut steps = Steps::begin();
    say(format_args!("Strongroom region in {}", region.dir().display()));

    let mut description = describe(&region, options, &mut steps)?;
    if options.test_credentials {
        first_users::expect_test_password(&region)?;
    }
    let under_way = File::open(region.dir()).ok().filter(|folder| folder.lock_shared().is_ok());
    let was_set_up = region.is_set_up();
    let mut running = Running::default();
    // From here on a signal stops the HSMs cleanly, once `up` has finished.
    let signals = options.foreground.then(foreground::Signals::listen).transpose()?;
    let mut restarts = 0;
    let done = loop {
        running.start(&region, &description, options.foreground, &mut steps)?;
        let done = running
            .complete(&region, &mut description, options.foreground, &mut steps)
            .and_then(|()| first_use::start(&region, &libraries::module(&region)?));
        if restarts == RESTARTS_MAX || !running.has_lost_one(&region, &description) {
            break done;
        }
        restarts += 1;
        steps.done("an HSM has ended meanwhile");
    };
    // If a service ended over one HSM, its manager would end the healthy ones too.
    let stays = options.foreground && was_set_up;
    let mut failures = Vec::new();
    if done.is_ok() || stays {
        let foreground = options.foreground;
        failures.extend(control::start_beside(&region, &description, foreground, &mut steps).err());
        if !options.no_kms {
            failures
                .extend(kms::beside::start(&region, &description, foreground, &mut steps).err());
        }
    }
    drop(under_way);
    let mut failures: Vec<String> = failures.iter().map(Error::to_string).collect();
    if options.foreground {
        failures.drain(..).for_each(|failure| steps.done(format_args!("! {failure}")));
    }
    if done.is_ok() && failures.is_empty() {
        say_what_next(&region, &description.seal, &steps);
    }
    let outcome = match (running.check(), done) {
        (Err(cause), Err(e)) => Err(Error::Broken(vec![cause.to_string(), e.to_string()])),
        (started, done) => started.and(done),
    };
    match outcome {
        Err(e) if stays => say(format_args!("! {e}\nThe HSMs that have started keep running.")),
        outcome => outcome?,
    }
    if !failures.is_empty() {
        failures.push("The HSMs run, and programs can use their keys.".to_owned());
        return Err(Error::Broken(failures));
    }
    let Some(signals) = signals else { return Ok(()) };
    let ended = foreground::stay(&region, running.children, signals);
    control::stop(&region)?;
    kms::beside::stop(&region)?;
    ended
}

/// Whether an `up` is still starting HSMs or the APIs.
pub(crate) fn is_under_way(region: &Region) -> bool {
    File::open(region.dir())
        .is_ok_and(|folder| matches!(folder.try_lock(), Err(TryLockError::WouldBlock)))
}

/// The region's folder and description, made if they are missing.
fn describe(region: &Region, options: &UpOptions, steps: &mut Steps) -> Result<Description, Error> {
    private_folder::make(region.dir())?;
    if let Some(before) = moving::follow(region)? {
        steps.done(format_args!(
            "the region has moved here from {}, and its paths with it",
            before.display()
        ));
    }
    let mut description = match region.find()? {
        Some(description) => {
            steps.done(format_args!("region found: {}", description.cluster_id));
            moved(region, description, options, steps)?
        }
        None if region.dir().join("hsms").exists() => {
            return Err(Error::file(region.dir())(
                "it has HSMs but no region.json: put that file back, or choose another --dir for a new region",
            ));
        }
        None => {
            owner::make_provisioner(&region.provisioner())?;
            let cluster_id = new_cluster_id()?;
            steps.done(format_args!("region folder made, for {cluster_id}"));
            let fips = options.mode == Some(ModeArgument::Fips);
            Description { cluster_id, fips, ..Description::default() }
        }
    };
    if options.mode.is_some_and(|mode| (mode == ModeArgument::Fips) != description.fips) {
        let (is, dir) = (mode_name(description.fips), region.dir().display());
        return Err(Error::Usage(format!(
            "the cluster in {dir} is in mode {is}, which never changes: make another region, with --dir"
        )));
    }
    let before = description.clone();
    if let Some(seal) = &options.seal {
        description.seal.check_change_to(seal, region, &description.cluster_id)?;
        fleet::check_seal(seal)?;
        description.seal = seal.clone();
    }
    let count = options.hsms.map_or_else(
        || if before.hsms.is_empty() { HSMS } else { before.serving().len() },
        |hsms| hsms as usize,
    );
    resize(&mut description, count, options)?;
    // One machine for trying out, whose operator could read the keys anyway.
    let fleet = description.fleet.take().unwrap_or_else(|| region.dir().join("fleet"));
    description.fleet =
        Some(fleet).filter(|folder| !remembered::is_backup_key_given_up(region, folder));
    if description.control.is_none()
        && let Some(first) = description.hsms.first()
    {
        description.control = control::listens(first.address, first.port_offset);
    }
    if description != before {
        region.describe(&description)?;
    }
    Ok(description)
}

/// Sets the number of HSMs by adding at the end or marking the last ones to leave. Two HSMs can get a witness.
fn resize(description: &mut Description, count: usize, options: &UpOptions) -> Result<(), Error> {
    if options.witness && count != 2 {
        return Err(Error::Usage(format!(
            "a witness is for two HSMs, which have no majority without each other, and not for \
             {count}: --hsms 2 --witness"
        )));
    }
    let staying = |hsm: &&mut HsmDescription| !hsm.witness && stays(hsm);
    let present = description.hsms.iter_mut().filter(staying).count();
    for hsm in description.hsms.iter_mut().filter(staying).skip(count) {
        let force = hsm.leaving.as_ref().is_some_and(|leaving| leaving.force);
        hsm.leaving = Some(Leaving { force, successor: None });
    }
    let (first, port_offset) = match description.hsms.first() {
        Some(first) => (first.address, first.port_offset),
        None => (options.address.unwrap_or(ADDRESS), options.port_offset.unwrap_or_default()),
    };
    let has_witness = description.hsms.iter().any(|hsm| hsm.witness && stays(hsm));
    let mut add = |witness: bool| {
        let place = free_place(description, first, witness)?;
        description.hsms.push(HsmDescription {
            hsm_id: new_hsm_id()?,
            address: place.address,
            address_v6: None,
            port_offset,
            zone: place.zone.to_owned(),
            joins: !description.hsms.is_empty(),
            witness,
            host: None,
            leaving: None,
        });
        Ok::<(), Error>(())
    };
    (present..count).try_for_each(|_| add(false))?;
    if options.witness && !has_witness {
        add(true)?;
    }
    if count != 2 {
        let witness = description.hsms.iter_mut().filter(|hsm| hsm.witness && stays(hsm));
        // A witness never had secrets, so it needs no receipt.
        witness.for_each(|hsm| hsm.leaving = Some(Leaving { force: true, successor: None }));
    }
    Ok(())
}

/// Whether an HSM, or its successor, keeps its place.
fn stays(hsm: &HsmDescription) -> bool {
    hsm.leaving.as_ref().is_none_or(|leaving| leaving.successor.is_some())
}

/// The first place that no HSM has. Leaving HSMs still hold theirs. Those that have left have made room. A witness
/// gets a zone of its own, or the loss of that zone would cost two of three votes.
fn free_place(description: &Description, first: IpAddr, witness: bool) -> Result<Place, Error> {
    let mut number = 0;
    loop {
        let place = place(first, number)?;
        let is_in_the_way = |hsm: &HsmDescription| {
            hsm.address == place.address || witness && stays(hsm) && hsm.zone == place.zone
        };
        if !description.hsms.iter().any(is_in_the_way) {
            return Ok(place);
        }
        number += 1;
    }
}

/// Moves the HSMs to the addresses in the options, from their next start.
fn moved(
    region: &Region,
    mut description: Description,
    options: &UpOptions,
    steps: &mut Steps,
) -> Result<Description, Error> {
    let Some(first) = description.hsms.first().cloned() else { return Ok(description) };
    let before = description.clone();
    let address = options.address.unwrap_or(first.address);
    let port_offset = options.port_offset.unwrap_or(first.port_offset);
    for (number, hsm) in description.hsms.iter_mut().enumerate() {
        let place = place(address, number)?;
        if (address, port_offset) != (first.address, first.port_offset) {
            (hsm.address, hsm.port_offset) = (place.address, port_offset);
            place.zone.clone_into(&mut hsm.zone);
        } else if hsm.zone.is_empty() {
            // The region predates zones.
            place.zone.clone_into(&mut hsm.zone);
        }
    }
    if description == before {
        return Ok(description);
    }
    for (old, new) in before.hsms.iter().zip(&description.hsms) {
        let (from, to) = (old.clients(), new.clients());
        if from == to {
            continue;
        }
        if Process::of(region, old).is_some() {
            return Err(Error::Usage(format!(
                "{} runs on {from}; after `strongroom down{}` it can be moved to {to}",
                old.hsm_id,
                region.option()
            )));
        }
        steps.done(format_args!("{} moved from {from} to {to}", old.hsm_id));
        // Beside the first one, wherever that is.
        description.control = None;
    }
    region.describe(&description)?;
    Ok(description)
}

fn new_cluster_id() -> Result<String, Error> {
    let id = new_hsm_id()?;
    Ok(format!("cluster-{}", id.trim_start_matches("hsm-")))
}

fn say_what_next(region: &Region, seal: &SealArgument, steps: &Steps) {
    let program = std::env::args().next().unwrap_or_else(|| "strongroom".to_owned());
    let option = region.option();
    let (dir, ms) = (region.dir().display(), steps.total_ms());
    let reads = match seal {
        SealArgument::File => format!("its seal is a file: anyone who reads {dir} has the keys"),
        SealArgument::Passphrase | SealArgument::Token(_) => {
            format!("anyone who reads {dir} has its users' passwords")
        }
    };
    say(format_args!(
        "Ready after {ms} ms.\n\
         This is software, not FIPS-validated, and {reads}.\n\n\
         Next:\n  \
         eval \"$({program} env{option})\"\n  \
         pkcs11-tool --module $STRONGROOM_PKCS11 --login --pin $CLOUDHSM_PIN --list-objects\n  \
         {program} console{option}\n  \
         {program} status{option}\n  \
         {program} down{option}"
    ));
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::arguments::{Arguments, Command};

    fn options(line: &str) -> UpOptions {
        let line = format!("strongroom up {line}");
        match Arguments::try_parse_from(line.split_whitespace()).map(|parsed| parsed.command) {
            Ok(Command::Up(options)) => options,
            _ => panic!("{line}"),
        }
    }

    fn resized(description: &Description, count: usize) -> Description {
        let mut description = description.clone();
        resize(&mut description, count, &options("")).unwrap();
        description
    }

    #[test]
    fn only_the_first_hsm_makes_a_cluster() {
        let empty = Description { cluster_id: "cluster-1".to_owned(), ..Description::default() };
        let three = resized(&empty, 3);
        let joins: Vec<bool> = three.hsms.iter().map(|hsm| hsm.joins).collect();
        assert_eq!(joins, [false, true, true]);
        let seven = resized(&three, 7);
        assert_eq!(seven.hsms[..3], three.hsms);
        let mut places: Vec<_> = seven.hsms.iter().map(HsmDescription::clients).collect();
        places.sort_unstable();
        places.dedup();
        assert_eq!(places.len(), 7);
    }

    #[test]
    fn the_last_hsms_leave_and_stay_in_the_description_until_they_have() {
        let empty = Description { cluster_id: "cluster-1".to_owned(), ..Description::default() };
        let five = resized(&empty, 5);
        let three = resized(&five, 3);
        assert_eq!(three.hsms.len(), 5);
        assert_eq!(three.staying(), five.hsms[..3]);
        let mut gap = five.clone();
        gap.hsms.remove(1);
        let filled = resized(&gap, 5);
        assert_eq!(filled.hsms[4].address, five.hsms[1].address, "who has left has made room");
        assert_eq!(filled.hsms[4].zone, five.hsms[1].zone);
        assert_eq!(resized(&three, 3), three, "an interrupted `up` is only finished");
        // A leaving HSM does not return; new ones are made.
        let four = resized(&three, 4);
        assert_eq!(four.hsms.len(), 6);
        assert_eq!(four.staying().len(), 4);
    }

    #[test]
    fn two_hsms_may_have_a_witness_which_leaves_when_there_are_more_or_fewer() {
        let empty = Description { cluster_id: "cluster-1".to_owned(), ..Description::default() };
        let mut two = empty.clone();
        resize(&mut two, 2, &options("--witness")).unwrap();
        let witnesses: Vec<bool> = two.hsms.iter().map(|hsm| hsm.witness).collect();
        assert_eq!(witnesses, [false, false, true]);
        assert_eq!(two.serving().len(), 2);
        assert_eq!(resized(&two, 2), two, "it stays where nobody says otherwise");
        let mut again = two.clone();
        resize(&mut again, 2, &options("--witness")).unwrap();
        assert_eq!(again, two, "there is one");
        for other in [1, 3] {
            let changed = resized(&two, other);
            assert!(changed.hsms[2].witness && changed.hsms[2].leaving.is_some());
            assert_eq!(changed.serving().len(), other);
            assert!(resize(&mut two.clone(), other, &options("--witness")).is_err());
        }
    }

    #[test]
    fn an_hsm_that_is_replaced_counts_as_one() {
        let empty = Description { cluster_id: "cluster-1".to_owned(), ..Description::default() };
        let mut three = resized(&empty, 3);
        let successor = Some("hsm-new".to_owned());
        three.hsms[1].leaving = Some(Leaving { force: true, successor });
        assert_eq!(resized(&three, 3), three);
        let one = resized(&three, 1);
        assert_eq!(one.hsms[1].leaving, Some(Leaving { force: true, successor: None }));
    }

    #[test]
    fn a_witness_that_replaces_the_third_hsm_gets_the_third_zone() {
        let mut region = resized(&Description::default(), 3);
        resize(&mut region, 2, &options("--witness")).unwrap();
        let zones: Vec<_> = region.staying().into_iter().map(|hsm| hsm.zone).collect();
        assert_eq!(zones, crate::places::ZONES);
    }
}
