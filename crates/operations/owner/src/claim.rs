//! Takes an unclaimed server. The proof goes both ways, because a false server would be given all keys.

use strongroom_description::{ApplianceIdentity, ClusterDescription, ServerLocation};
use strongroom_pki::Certificate;
use strongroom_protocols::appliance::settings::ApplianceSettings;
use strongroom_protocols::server::{ClaimToken, ServerClaim, ServerRequest, server_fingerprint};
use strongroom_provisioner::directory::OwnerDir;
use strongroom_provisioner::driver::{ServerConnection, ServerIdentity};
use strongroom_provisioner::{Error, Result, bail};
use strongroom_wire::refusal::RefusalKind;

use crate::{CommandEnvironment, OwnerPrompts, OwnerSession};

/// An unclaimed server that has proved its token. Nothing has changed on it yet.
pub(crate) struct VerifiedServer {
    pub(crate) location: ServerLocation,
    certificate: Certificate,
    token: ClaimToken,
    /// What it has attested.
    pub(crate) appliance: Option<ApplianceIdentity>,
}

impl VerifiedServer {
    /// Tries the owner's tokens on a server.
    pub(crate) fn verify(
        owner_dir: &OwnerDir,
        location: &ServerLocation,
        CommandEnvironment { prompts, appliances, .. }: CommandEnvironment<'_>,
    ) -> Result<Self> {
        let mut connection = open_unclaimed(owner_dir, location)?;
        let mut tokens = prompts.tokens(location)?;
        tokens.sort_by_key(|token| !token.names(&connection.certificate));
        for (attempt, token) in tokens.into_iter().enumerate() {
            if attempt > 0 {
                connection = open_unclaimed(owner_dir, location)?;
            }
            if connection.exchange_proofs(&token)? {
                let appliance = appliances.attest(&mut connection, location)?;
                let ServerConnection { certificate, .. } = connection;
                if prompts.has_fingerprints() {
                    prompts.confirm_fingerprint(location, &server_fingerprint(&certificate))?;
                }
                return Ok(Self { location: location.clone(), certificate, token, appliance });
            }
        }
        let problem = "it does not have this token. Either the token is wrong (the server's log names its file), or \
                       another machine answers under this name";
        Err(Error::of_server(location, RefusalKind::CallerInvalid, problem))
    }

    /// Has the owner confirm the server, unless its token names it. Whoever took a lost server may have a shared token.
    pub(crate) fn confirm(&self, prompts: &dyn OwnerPrompts) -> Result {
        if self.token.names(&self.certificate) {
            return Ok(());
        }
        prompts.confirm_fingerprint(&self.location, &server_fingerprint(&self.certificate))
    }

    /// Makes it the server of an HSM, which the description must have on disk already. An appliance needs `settings`.
    pub(crate) fn claim(
        &self,
        session: &OwnerSession,
        (cluster, hsm_id): (&ClusterDescription, &str),
        settings: Option<&ApplianceSettings>,
        CommandEnvironment { progress, appliances, .. }: CommandEnvironment<'_>,
    ) -> Result {
        let owner_dir = &session.dir;
        let (kit, location) = (&session.kit, &self.location);
        let mut connection = open_unclaimed(owner_dir, location)?;
        if connection.certificate.public_key != self.certificate.public_key
            || !connection.exchange_proofs(&self.token)?
            || appliances.attest(&mut connection, location)? != self.appliance
        {
            bail!(
                "another machine than a moment ago answers as {location}: give each server a name of its own"
            );
        }
        let uri = self.appliance.as_ref().map(ApplianceIdentity::to_uri);
        let claim = ServerClaim {
            cluster_id: cluster.cluster_id.clone(),
            hsm_id: hsm_id.to_owned(),
            name: location.name.clone(),
            fips: cluster.fips,
            customer_ca: kit.customer_ca().pem(),
            certificate: kit.sign_server(&self.certificate, hsm_id, uri)?,
            backup_key: kit.backup_key().public_key().to_vec(),
            founds: !cluster.hsm(hsm_id)?.joins,
        };
        let info = connection.call_for_info(&match settings {
            Some(settings) => ServerRequest::ClaimAppliance(claim, settings.clone().into()),
            None => ServerRequest::Claim(claim),
        })?;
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

fn open_unclaimed(owner_dir: &OwnerDir, location: &ServerLocation) -> Result<ServerConnection> {
    let connection = ServerConnection::open(owner_dir, location)?;
    if let ServerIdentity::Claimed(hsm_id) = &connection.identity {
        bail!(
            "{location} already runs {hsm_id} under this recovery kit. If nobody needs its keys, stop the server and \
             empty its --dir, or give an appliance a new disk"
        );
    }
    Ok(connection)
}
