//! Requests to a host about one HSM. The host's answers are stored in the cluster's folder here, where the HSM's
//! callers expect them.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use strongroom_console::HostReport;
use strongroom_seal::write_atomically;

use super::messages::{HsmPapers, Reply, Request};
use crate::administration::Administration;
use crate::error::Error;
use crate::private_folder;
use crate::region::{Description, HsmDescription, Region};

/// The wait for an HSM that runs already, and may be about to listen.
const PATIENCE: Duration = Duration::from_secs(15);
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// Starts an HSM and waits until it answers.
///
/// # Errors
/// If it does not, or its host does not answer.
pub(crate) fn start(
    region: &Region,
    description: &Description,
    hsm: &HsmDescription,
    host: &str,
) -> Result<(), Error> {
    let file = region.provisioner().certificate;
    let provisioner = strongroom_files::read(&file, strongroom_files::pem::strict_certificates)
        .map_err(Error::file(&file))?;
    let cluster = Description { hsms: Vec::new(), ..description.clone() };
    let remembered = region
        .notes(hsm)
        .position()
        .as_ref()
        .map(prost::Message::encode_to_vec)
        .unwrap_or_default();
    let request = Request::Start { cluster, hsm: hsm.clone(), provisioner, remembered };
    if !ask(region, hsm, host, &request)?.ran {
        return Ok(());
    }
    let deadline = Instant::now() + PATIENCE;
    loop {
        match Administration::connect(region, hsm) {
            Ok(_) => return Ok(()),
            Err(e) if Instant::now() > deadline => return Err(e),
            Err(_) => thread::sleep(ASK_AGAIN),
        }
    }
}

/// Stops an HSM cleanly. Returns whether it ran.
///
/// # Errors
/// If it does not stop, or its host does not answer.
pub(crate) fn stop(region: &Region, hsm: &HsmDescription, host: &str) -> Result<bool, Error> {
    Ok(ask(region, hsm, host, &Request::Stop(hsm.clone()))?.ran)
}

/// Fetches the state of an HSM's folder.
///
/// # Errors
/// If its host does not answer.
pub(crate) fn look(region: &Region, hsm: &HsmDescription, host: &str) -> Result<(), Error> {
    ask(region, hsm, host, &Request::Look(hsm.clone())).map(drop)
}

/// Ends an HSM and erases its data, now or when its host is back.
///
/// # Errors
/// If its host can't, or it can't be noted.
pub(crate) fn erase(region: &Region, hsm: &HsmDescription, host: &str) -> Result<(), Error> {
    match region.hosts().ask(host, &Request::Erase(hsm.clone())) {
        Err(Error::HostAway { .. }) => region.hosts().owe(host, hsm),
        other => other.map(drop),
    }
}

/// Asks for an HSM's disk and the end of its log.
pub(crate) fn report(
    region: &Region,
    hsm: &HsmDescription,
    host: &str,
) -> Result<HostReport, Error> {
    match region.hosts().ask(host, &Request::Report(hsm.clone()))? {
        Reply::Report(report) => Ok(report),
        _ => Err(unexpected_reply(host)),
    }
}

fn unexpected_reply(host: &str) -> Error {
    Error::Host { host: host.to_owned(), problem: "its answer does not fit the request".to_owned() }
}

fn ask(
    region: &Region,
    hsm: &HsmDescription,
    host: &str,
    request: &Request,
) -> Result<HsmPapers, Error> {
    let Reply::Hsm(papers) = region.hosts().ask(host, request)? else {
        return Err(unexpected_reply(host));
    };
    private_folder::make(&region.hsm_folder(hsm))?;
    let certificate = papers.device_certificate.as_ref().map(|pem| pem.as_bytes());
    keep(&region.device_certificate(hsm), certificate)?;
    keep(&region.zeroised_record(hsm), papers.zeroised.as_deref())?;
    Ok(papers)
}

/// Makes a local file match the host's.
fn keep(file: &Path, contents: Option<&[u8]>) -> Result<(), Error> {
    let known = std::fs::read(file).ok();
    match contents {
        _ if known.as_deref() == contents => Ok(()),
        Some(contents) => Ok(write_atomically(file, contents)?),
        None => std::fs::remove_file(file).map_err(Error::file(file)),
    }
}
