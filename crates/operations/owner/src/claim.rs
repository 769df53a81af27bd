//! Takes an unclaimed server. The proof goes both ways, because a false server would be given all keys.

use std::net::IpAddr;

use strongroom_hsm::new_hsm_id;
use strongroom_pki::Certificate;
use strongroom_provisioner::directory::{
    ClusterDescription, HsmDescription, OwnerDir, ServerDescription, ServerLocation,
};
use strongroom_provisioner::driver::server_protocol::{
    ClaimToken, ServerClaim, ServerRequest, server_fingerprint,
};
use strongroom_provisioner::driver::{ServerConnection, ServerIdentity};
use strongroom_provisioner::{Error, Progress, Result, bail};
use strongroom_wire::limits::MEMBERS_MAX;

use crate::{OwnerPrompts, OwnerSession};

/// An unclaimed server that has proved its token. Nothing has changed on it yet.
pub(crate) struct VerifiedServer {
    location: ServerLocation,
    address: IpAddr,
    certificate: Certificate,
    token: ClaimToken,
}

impl VerifiedServer {
    /// Tries the owner's tokens on a server.
    pub(crate) fn verify(
        owner_dir: &OwnerDir,
        location: &ServerLocation,
        prompts: &dyn OwnerPrompts,
    ) -> Result<Self> {
        let mut connection = open_unclaimed(owner_dir, location)?;
        let mut tokens = prompts.tokens(location)?;
        tokens.sort_by_key(|token| !token.names(&connection.certificate));
        for (attempt, token) in tokens.into_iter().enumerate() {
            if attempt > 0 {
                connection = open_unclaimed(owner_dir, location)?;
            }
            if connection.exchange_proofs(&token)? {
                let ServerConnection { address, certificate, .. } = connection;
                if prompts.has_fingerprints() {
                    prompts.confirm_fingerprint(location, &server_fingerprint(&certificate))?;
                }
                return Ok(Self { location: location.clone(), address, certificate, token });
            }
        }
        let problem = "it does not have this token. Either the token is wrong (the server's log names its file), or \
                       another machine answers under this name";
        Err(Error::of_server(location, problem))
    }

    /// Has the owner confirm the server, unless its token names it. Whoever took a lost server may have a shared token.
    pub(crate) fn confirm(&self, prompts: &dyn OwnerPrompts) -> Result {
        if self.token.names(&self.certificate) {
            return Ok(());
        }
        prompts.confirm_fingerprint(&self.location, &server_fingerprint(&self.certificate))
    }

    /// A new HSM on it.
    pub(crate) fn new_hsm(&self) -> Result<HsmDescription> {
        Ok(describe(new_hsm_id()?, &self.location, self.address))
    }

    /// Makes it the server of an HSM, which the description must have on disk already.
    pub(crate) fn claim(
        &self,
        session: &OwnerSession,
        cluster: &ClusterDescription,
        hsm_id: &str,
        progress: &Progress,
    ) -> Result {
        let owner_dir = &session.dir;
        let (kit, location) = (&session.kit, &self.location);
        let mut connection = open_unclaimed(owner_dir, location)?;
        if connection.certificate.public_key != self.certificate.public_key
            || !connection.exchange_proofs(&self.token)?
        {
            bail!(
                "another machine than a moment ago answers as {location}: give each server a name of its own"
            );
        }
        let info = connection.call_for_info(&ServerRequest::Claim(ServerClaim {
            cluster_id: cluster.cluster_id.clone(),
            hsm_id: hsm_id.to_owned(),
            name: location.name.clone(),
            fips: cluster.fips,
            customer_ca: kit.customer_ca().pem(),
            certificate: kit.sign_server(&self.certificate, hsm_id)?,
            backup_key: kit.backup_key().public_key().to_vec(),
        }))?;
        progress.step(format_args!("{location} claimed for {hsm_id}"));
        for problem in info.unwritable {
            progress.step(format_args!(
                "! the server {location}: {}",
                strongroom_files::escape::line(&problem)
            ));
        }
        Ok(())
    }
}

/// Verifies the servers of a new cluster, which must be different machines.
pub(crate) fn verify_all(
    owner_dir: &OwnerDir,
    locations: &[ServerLocation],
    prompts: &dyn OwnerPrompts,
) -> Result<Vec<VerifiedServer>> {
    check_locations(locations.iter())?;
    let mut verified: Vec<VerifiedServer> = Vec::new();
    for location in locations {
        let server = VerifiedServer::verify(owner_dir, location, prompts)?;
        if let Some(twin) = verified
            .iter()
            .find(|other| other.certificate.public_key == server.certificate.public_key)
        {
            bail!("{} and {location} are the same server, or copies of one --dir", twin.location);
        }
        verified.push(server);
    }
    Ok(verified)
}

/// Claims those servers of a new cluster that an interrupted command has not.
pub(crate) fn claim_remaining(
    session: &OwnerSession,
    cluster: &ClusterDescription,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let owner_dir = &session.dir;
    for hsm in &cluster.hsms {
        let Some(server) = hsm.server.as_ref().filter(|server| !server.has_joined) else {
            continue;
        };
        if ServerConnection::open(owner_dir, &server.location)?.identity
            == ServerIdentity::Unclaimed
        {
            VerifiedServer::verify(owner_dir, &server.location, prompts)?.claim(
                session,
                cluster,
                &hsm.hsm_id,
                progress,
            )?;
        }
    }
    Ok(())
}

/// Checks that these can be the servers of one cluster.
pub(crate) fn check_locations<'a>(locations: impl Iterator<Item = &'a ServerLocation>) -> Result {
    let locations: Vec<_> = locations.collect();
    if locations.len() > MEMBERS_MAX {
        bail!("a cluster has at most {MEMBERS_MAX} servers");
    }
    for (at, location) in locations.iter().enumerate() {
        if locations[..at].iter().any(|other| other.name == location.name) {
            bail!(
                "{} is named twice: each server needs a name or address of its own",
                location.name
            );
        }
        if location.port_offset != locations[0].port_offset {
            bail!(
                "{} and {location} have different ports: all servers of a cluster need the same",
                locations[0]
            );
        }
    }
    Ok(())
}

/// An HSM on a server.
pub(crate) fn describe(
    hsm_id: String,
    location: &ServerLocation,
    address: IpAddr,
) -> HsmDescription {
    let server =
        Some(ServerDescription { location: location.clone(), has_joined: false, replaces: None });
    HsmDescription { server, ..HsmDescription::new(hsm_id, address, location.port_offset, "") }
}

fn open_unclaimed(owner_dir: &OwnerDir, location: &ServerLocation) -> Result<ServerConnection> {
    let connection = ServerConnection::open(owner_dir, location)?;
    if let ServerIdentity::Claimed(hsm_id) = &connection.identity {
        bail!(
            "{location} already runs {hsm_id} under this recovery kit. If nobody needs its keys, stop the server and \
             empty its --dir"
        );
    }
    Ok(connection)
}
