//! On the control plane's machine: enrols, lists and removes hosts.

use std::io;

use strongroom_provisioner::directory::{HsmDescription, Region};
use strongroom_provisioner::driver::agent_protocol::{
    AgentReply, AgentRequest, EnrolmentSecret, HostCapacity, unexpected_reply,
};
use strongroom_provisioner::driver::{EnrolledHost, HostRegistry};
use strongroom_provisioner::{Error, Progress, Result, bail};
use zeroize::Zeroizing;

use crate::token::EnrolmentToken;

/// Enrols a host. `read_token` is called once the name is accepted.
pub fn add(
    region: &Region,
    name: &str,
    read_token: impl FnOnce(&mut String) -> io::Result<usize>,
    progress: &Progress,
) -> Result {
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    if name.is_empty() || !name.bytes().all(is_name) {
        bail!("invalid host name {name:?}: use letters, digits and hyphens");
    }
    let hosts = HostRegistry::of(region);
    let mut line = Zeroizing::new(String::new());
    read_token(&mut line).map_err(Error::io("cannot read the token"))?;
    let token = EnrolmentToken::parse(&line)?;
    let host = EnrolledHost {
        name: name.to_owned(),
        address: token.address,
        fingerprint: token.fingerprint.clone(),
        capacity: HostCapacity::default(),
    };
    // A host that enrols again must be the same machine, or its HSMs would be missing.
    if let Some(known) = hosts.find(name)?
        && known.fingerprint != host.fingerprint
    {
        bail!("a different host is already enrolled as {name}; remove it first");
    }
    let AgentReply::Capacity(capacity) =
        hosts.call_host(&host, &AgentRequest::Enrol(EnrolmentSecret(token.secret.clone())))?
    else {
        return Err(unexpected_reply(name));
    };
    progress.line(format_args!("{name} is enrolled: {}", describe(&capacity)));
    hosts.save(&EnrolledHost { capacity, ..host })
}

/// Reports each host: its HSMs, its capacity, and whether it responds.
pub fn list(region: &Region, progress: &Progress) -> Result {
    let (hosts, placed) = (HostRegistry::of(region), placed(region)?);
    for host in hosts.all()? {
        let count = placed.iter().filter(|hsm| hsm.host.as_ref() == Some(&host.name)).count();
        let (capacity, answers) = match hosts.call_host(&host, &AgentRequest::Capacity) {
            Ok(AgentReply::Capacity(capacity)) => (capacity, "responds".to_owned()),
            Ok(_) => (host.capacity, "did not report its capacity".to_owned()),
            Err(e) => (host.capacity, e.to_string()),
        };
        progress.line(format_args!(
            "{}  {count} HSMs, {}; {answers}",
            host.name,
            describe(&capacity)
        ));
    }
    Ok(())
}

fn describe(capacity: &HostCapacity) -> String {
    format!("room for {} in {}", capacity.hsms_max, capacity.zone)
}

/// Removes a host. One that has HSMs needs `force`.
pub fn remove(region: &Region, name: &str, force: bool) -> Result {
    let hosts = HostRegistry::of(region);
    if hosts.find(name)?.is_none() {
        bail!("there is no host {name}; `strongroom host list` lists them");
    }
    let placed = placed(region)?;
    let mut here = placed.iter().filter(|hsm| hsm.host.as_deref() == Some(name));
    if let (Some(hsm), false) = (here.next(), force) {
        bail!(
            "{name} still runs {}: delete that HSM first. If the host is lost for ever, --force replaces its \
             HSMs",
            hsm.hsm_id
        );
    }
    hosts.remove(name)
}

/// The HSMs of all clusters of a control plane.
fn placed(region: &Region) -> Result<Vec<HsmDescription>> {
    let clusters = region.api_clusters()?.into_iter();
    Ok(clusters.flat_map(|(_, description)| description.hsms).collect())
}
