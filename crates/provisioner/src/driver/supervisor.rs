//! The processes of a region's HSMs: started and stopped side by side.

use std::ffi::OsString;
use std::path::Path;
use std::process::Child;
use std::thread;
use std::time::{Duration, Instant};

use strongroom_hsm::{
    DiskReserve, LogDestination, mode_name, passphrase_credential, start_detached,
};
use strongroom_seal::write_atomically;

use crate::administration::Administration;
use crate::error::Error;
use crate::host::errands;
use crate::private_folder;
use crate::process::{Process, is_locked};
use crate::region::{Description, HsmDescription, Region};
use crate::remembered;
use crate::seal::SealArgument;

/// How long to wait for a silent HSM that may be starting or ending, and for a stopping HSM to finish.
const PATIENCE: Duration = Duration::from_secs(15);
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// The result of starting an HSM.
pub(crate) enum Started {
    /// It ran already.
    Before,
    /// It was started now.
    Now(Child),
    /// On another host, now or before.
    Elsewhere,
}

/// The result of stopping an HSM.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stopped {
    /// It did not run.
    Before,
    /// It stopped cleanly now.
    Now,
}

/// Starts the stopped HSMs in parallel. Returns one result for each, in order.
pub(crate) fn start(
    region: &Region,
    description: &Description,
    hsms: &[HsmDescription],
    foreground: bool,
) -> Vec<Result<Started, Error>> {
    side_by_side(hsms, |hsm| start_one(region, description, hsm, foreground))
}

/// Stops HSMs cleanly, in parallel. Returns one result for each, in order.
pub(crate) fn stop(region: &Region, hsms: &[HsmDescription]) -> Vec<Result<Stopped, Error>> {
    side_by_side(hsms, |hsm| stop_one(region, hsm))
}

/// One result for each HSM, in their order, by a thread each.
pub(crate) fn side_by_side<T: Send>(
    hsms: &[HsmDescription],
    each: impl Fn(&HsmDescription) -> Result<T, Error> + Sync,
) -> Vec<Result<T, Error>> {
    let each = &each;
    thread::scope(|scope| {
        let threads: Vec<_> = hsms.iter().map(|hsm| scope.spawn(move || each(hsm))).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

/// Whether HSMs that this process starts can open such a seal.
///
/// # Errors
/// If they need a passphrase, and there is none in this process's reach.
pub(crate) fn check_seal(seal: &SealArgument) -> Result<(), Error> {
    let is_given = || passphrase_credential().is_some_and(|credential| credential.exists());
    if *seal != SealArgument::Passphrase || is_given() {
        return Ok(());
    }
    Err(Error::Usage(
        "the HSMs are sealed with a passphrase, which the service manager gives them: it has to be in \
         $CREDENTIALS_DIRECTORY/strongroom-passphrase. For a service, use `systemctl restart`"
            .to_owned(),
    ))
}

fn start_one(
    region: &Region,
    description: &Description,
    hsm: &HsmDescription,
    foreground: bool,
) -> Result<Started, Error> {
    if runs(region, hsm)? {
        if foreground {
            return Err(Error::Usage(format!(
                "{} runs already; `strongroom down{}` stops it",
                hsm.hsm_id,
                region.option()
            )));
        }
        return Ok(Started::Before);
    }
    if let Some(host) = &hsm.host {
        errands::start(region, description, hsm, host)?;
        return Ok(Started::Elsewhere);
    }
    check_seal(&description.seal)?;
    let log = region.hsm_log(hsm);
    let log = if foreground { LogDestination::Inherited } else { LogDestination::File(&log) };
    launch(region, description, hsm, &region.provisioner().certificate, log).map(Started::Now)
}

/// Starts an HSM on this machine. It takes orders from the holder of `provisioner`'s key.
///
/// # Errors
/// Why it did not start.
pub(crate) fn launch(
    region: &Region,
    description: &Description,
    hsm: &HsmDescription,
    provisioner: &Path,
    log: LogDestination<'_>,
) -> Result<Child, Error> {
    let check_backup_key = || {
        description.fleet.iter().try_for_each(|folder| remembered::check_backup_key(region, folder))
    };
    check_backup_key()?;
    private_folder::make(&region.hsm_folder(hsm))?;
    private_folder::make(region.notes(hsm).folder())?;
    let _ = std::fs::remove_file(region.pid_file(hsm));
    let (arguments, seal) = (arguments(region, description, hsm, provisioner), &description.seal);
    let child =
        seal.try_once(region, || Ok(start_detached(arguments, None, log, seal.environment())?))?;
    // For people and scripts. On a full disk the HSM runs without it.
    let _ = write_atomically(&region.pid_file(hsm), child.id().to_string().as_bytes());
    // The HSM may have made the region's first one.
    check_backup_key()?;
    Ok(child)
}

/// Describes a problem with the disk of an HSM on this machine. Neither trouble harms its data.
pub(crate) fn disk_trouble(region: &Region, hsm: &HsmDescription) -> Option<&'static str> {
    let folder = region.hsm_folder(hsm);
    let disk = rustix::fs::statvfs(&folder).ok().filter(|_| hsm.host.is_none())?;
    if disk.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY) {
        return Some("its disk is read-only");
    }
    DiskReserve::of(&folder).disk_is_full().then_some("disk full")
}

/// Whether an HSM of this machine has no process.
pub(crate) fn has_ended(region: &Region, hsm: &HsmDescription) -> bool {
    hsm.host.is_none()
        && Process::of(region, hsm).is_none()
        && matches!(Administration::connect(region, hsm), Err(Error::NotRunning(_)))
}

fn arguments(
    region: &Region,
    description: &Description,
    hsm: &HsmDescription,
    provisioner: &Path,
) -> Vec<OsString> {
    let mut arguments: Vec<OsString> = vec![
        "hsm".into(),
        "--dir".into(),
        region.hsm_folder(hsm).into(),
        "--listen".into(),
        hsm.address.to_string().into(),
        "--port-offset".into(),
        hsm.port_offset.to_string().into(),
        "--provisioner".into(),
        provisioner.into(),
        "--hsm-id".into(),
        hsm.hsm_id.clone().into(),
        "--zone".into(),
        hsm.zone.clone().into(),
        "--mode".into(),
        mode_name(description.fips).into(),
        "--seal".into(),
        description.seal.name().into(),
    ];
    if let Some(address) = hsm.address_v6 {
        arguments.extend(["--listen-v6".into(), address.to_string().into()]);
    }
    if let Some(folder) = description.fleet.as_ref().filter(|_| !hsm.witness) {
        arguments.extend(["--fleet".into(), folder.into()]);
    }
    if hsm.joins {
        arguments.push("--join".into());
        if hsm.witness {
            arguments.push("--witness".into());
        }
    } else {
        // The user of `up` has the owner's CA in the region's folder and could read keys anyway.
        let policy = if description.owner_admits { "owner" } else { "automatic" };
        arguments.extend(["--join-policy", policy, "--cluster-id"].map(OsString::from));
        arguments.push(description.cluster_id.clone().into());
    }
    arguments
}

/// Whether the HSM runs. A just-killed HSM may still accept and reset a connection, and holds its folder's lock a
/// little longer. So this waits for a silent process to end, then asks again.
fn runs(region: &Region, hsm: &HsmDescription) -> Result<bool, Error> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        // Look before connecting: a process that is already gone can't cause a reset.
        let process = Process::of(region, hsm);
        match (Administration::connect(region, hsm), process) {
            (Ok(_), _) => return Ok(true),
            (Err(Error::NotRunning(_) | Error::Unreachable { .. }), Some(process)) => {
                // Wait only briefly: it may be about to listen.
                if !process.ends_within(ASK_AGAIN)? && Instant::now() > deadline {
                    return Err(Error::Program {
                        program: "the HSM",
                        problem: format!(
                            "the process of {} does not answer; `strongroom down{}` ends it",
                            hsm.hsm_id,
                            region.option()
                        ),
                    });
                }
            }
            // If another program has the port, the HSM's start will report that.
            (Err(Error::NotRunning(_) | Error::Unreachable { .. }), None) => return Ok(false),
            (Err(e), _) => return Err(e),
        }
    }
}

fn stop_one(region: &Region, hsm: &HsmDescription) -> Result<Stopped, Error> {
    if let Some(host) = &hsm.host {
        if let Ok(status) = Administration::connect(region, hsm).and_then(|mut hsm| hsm.status()) {
            remembered::note(region, hsm, &status);
        }
        let ran = errands::stop(region, hsm, host)?;
        return Ok(if ran { Stopped::Now } else { Stopped::Before });
    }
    let process = match Administration::connect(region, hsm) {
        Ok(mut administration) => {
            // Held before it is asked to stop, so that its number cannot become another's.
            let status = administration.status()?;
            let process = i32::try_from(status.process_id).ok().and_then(Process::numbered);
            // Before its end: `up --foreground` takes a pid file without a process for a failure.
            let _ = std::fs::remove_file(region.pid_file(hsm));
            administration.shut_down()?;
            process
        }
        Err(Error::NotRunning(_) | Error::Unreachable { .. }) => {
            let Some(process) = Process::of(region, hsm) else { return Ok(Stopped::Before) };
            process.terminate()?;
            Some(process)
        }
        Err(e) => return Err(e),
    };
    if let Some(process) = process
        && !process.ends_within(PATIENCE)?
    {
        let problem = format!("{} has not stopped within {} s", hsm.hsm_id, PATIENCE.as_secs());
        return Err(Error::Program { program: "the HSM", problem });
    }
    let _ = std::fs::remove_file(region.pid_file(hsm));
    Ok(Stopped::Now)
}

/// Removes the data of an HSM that is not a member: nobody can use it, and it takes room.
///
/// # Errors
/// If that fails. A host that does not answer does it when it is back.
pub(crate) fn erase(region: &Region, hsm: &HsmDescription) -> Result<(), Error> {
    if let Some(host) = &hsm.host {
        errands::erase(region, hsm, host)?;
    }
    erase_here(region, hsm)
}

/// Removes an HSM's files from this machine.
///
/// # Errors
/// If a process still holds its folder: it would go on serving from memory.
pub(crate) fn erase_here(region: &Region, hsm: &HsmDescription) -> Result<(), Error> {
    let data = region.hsm_folder(hsm);
    if is_locked(&data.join("lock")) {
        return Err(Error::file(&data)("a process still runs on this folder: stop it first"));
    }
    for folder in [&data, region.notes(hsm).folder()] {
        match std::fs::remove_dir_all(folder) {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
                return Err(Error::file(folder)(e));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Ends an HSM that is no longer a member, by force if needed.
///
/// # Errors
/// If the system refuses.
pub(crate) fn end(region: &Region, hsm: &HsmDescription) -> Result<(), Error> {
    match stop_one(region, hsm) {
        // Its host ends it when it is told to erase it.
        Ok(_) | Err(Error::HostAway { .. } | Error::Host { .. }) => Ok(()),
        Err(Error::Program { .. } | Error::Refused(_) | Error::Unreachable { .. }) => {
            let Some(process) = Process::of(region, hsm) else { return Ok(()) };
            process.kill()?;
            process.ends_within(PATIENCE)?;
            Ok(())
        }
        Err(e) => Err(e),
    }
}
