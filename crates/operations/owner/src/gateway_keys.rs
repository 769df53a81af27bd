//! Enrols the keys with which the servers' gateways log in, so that nobody can lock the gateways out.
//!
//! Only the kit enrols a key, in `init`, `add`, `replace`, `restore` and `renew`. The key ends with its server's membership.
//! The user's password is for the commands of the kit and of a `gateways` credential.

use strongroom_client::{Call as _, Client};
use strongroom_description::GatewayKind;
use strongroom_kit::RecoveryKit;
use strongroom_protocols::server::{ServerReply, ServerRequest};
use strongroom_provisioner::client_config;
use strongroom_provisioner::driver::ServerClient;
use strongroom_provisioner::{Result, bail};
use strongroom_vault::trust::key_fingerprint;
use strongroom_wire::message::{EnrolGatewayKey, Role};

use crate::{OwnerSession, PROGRAM};

/// A login as one kind's crypto user. It ends when this is dropped.
pub(crate) struct KeyEnrolment<'a> {
    kit: &'a RecoveryKit,
    kind: GatewayKind,
    generation: u64,
    client: Client,
}

impl<'a> KeyEnrolment<'a> {
    pub(crate) fn begin(
        session: &'a OwnerSession,
        kind: GatewayKind,
        generation: u64,
    ) -> Result<Self> {
        let (kit, client) =
            (&session.kit, Client::open(client_config::read(&session.dir)?, PROGRAM)?);
        client.login(
            kind.user(),
            Role::CryptoUser,
            kit.gateway_password(kind, generation).as_bytes(),
        )?;
        Ok(Self { kit, kind, generation, client })
    }

    pub(crate) fn is_for(&self, kind: GatewayKind, generation: u64) -> bool {
        (self.kind, self.generation) == (kind, generation)
    }

    /// Enrols a server's key. Returns false if it was enrolled already.
    pub(crate) fn enrol(&self, server: &ServerClient<'_>, hsm_id: String) -> Result<bool> {
        let ServerReply::PublicKey(public_key) =
            server.open()?.call(&ServerRequest::GatewayKey(self.kind))?
        else {
            bail!("{} did not send the key of {}", server.location(), self.kind.title());
        };
        let subject = key_fingerprint(&public_key);
        let session = self.client.session(0);
        if session
            .login_trust()?
            .bindings
            .iter()
            .any(|it| it.hsm_id == hsm_id && it.subject == subject)
        {
            return Ok(false);
        }
        let mut request = EnrolGatewayKey { hsm_id, public_key, signature: Vec::new() };
        let statement = request.statement(self.kit.cluster_id(), self.kind.user());
        request.signature = self.kit.customer_ca().sign_message(&statement)?.1;
        session.enrol_gateway_key(request)?;
        Ok(true)
    }
}

impl Drop for KeyEnrolment<'_> {
    fn drop(&mut self) {
        self.client.log_out_at_once();
    }
}
