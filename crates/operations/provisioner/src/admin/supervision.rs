//! The requests of port 2224 that only a server's HSM answers.

use prost::Message as _;
use strongroom_crypto::sealing::seal_to;
use strongroom_wire::admin::{AdminOperation, DeviceStatement};
use strongroom_wire::frame::FrameMessage as _;
use strongroom_wire::message::{Operation, Outcome, Reply, Request};
use strongroom_wire::refusal::RefusalKind;
use strongroom_wire::supervision::{
    ADMIN_PASSWORD_INFO, Activate, DueIssuers, FetchedIssuerKeys, IssuerSource,
    OpenGatewayPassword, OwnAuditLog, RESEAL_INFO, Reseal,
};
use zeroize::Zeroizing;

use super::AdminClient;
use crate::{Error, Result};

impl AdminClient {
    /// The issuers whose keys the server should fetch now.
    pub fn due_issuers(&mut self) -> Result<Vec<IssuerSource>> {
        Ok(self.call(AdminOperation::DueIssuers(DueIssuers {}))?.due_issuers)
    }

    /// Gives the HSM the result of such a fetch.
    pub fn finish_issuer_fetch(&mut self, fetched: FetchedIssuerKeys) -> Result {
        self.call(AdminOperation::FetchedIssuerKeys(fetched)).map(drop)
    }

    /// Seals a secret to this HSM, for the purpose `info`.
    pub fn seal_to_hsm(&mut self, info: &[u8], secret: &[u8]) -> Result<Vec<u8>> {
        let statement = DeviceStatement::decode(self.device()?.statement.as_slice());
        let statement = statement.map_err(|_| self.incomplete_reply())?;
        seal_to(&statement.sealing_key, info, self.hsm.hsm_id.as_bytes(), secret)
            .map_err(Error::other)
    }

    /// Sets the first admin's password.
    pub fn activate(&mut self, password: &[u8]) -> Result {
        let sealed_password = self.seal_to_hsm(ADMIN_PASSWORD_INFO, password)?;
        self.call(AdminOperation::Activate(Activate { sealed_password })).map(drop)
    }

    /// Has the HSM seal its secrets anew, under this key or passphrase.
    pub fn reseal(&mut self, request: Reseal, secret: &[u8]) -> Result {
        let sealed_secret = self.seal_to_hsm(RESEAL_INFO, secret)?;
        self.call(AdminOperation::Reseal(Reseal { sealed_secret, ..request })).map(drop)
    }

    /// Runs an operation on the HSM's own audit log.
    pub fn own_audit_log(&mut self, operation: Operation) -> Result<Option<Outcome>> {
        let request = Request { operation: Some(operation), ..Request::default() }.to_payload();
        let reply = self.call(AdminOperation::OwnAuditLog(OwnAuditLog { request }))?.audit;
        let reply = reply
            .and_then(|reply| Reply::from_payload(&reply).ok())
            .ok_or_else(|| self.incomplete_reply())?;
        if reply.status == 0 {
            Ok(reply.outcome)
        } else {
            Err(Error::Refused(RefusalKind::Other, reply.message))
        }
    }

    /// Decrypts the PIN of the KMS gateway beside this HSM.
    pub fn open_gateway_password(
        &mut self,
        sealed_password: Vec<u8>,
    ) -> Result<Zeroizing<Vec<u8>>> {
        let request = OpenGatewayPassword { sealed_password };
        Ok(Zeroizing::new(
            self.call(AdminOperation::OpenGatewayPassword(request))?.gateway_password,
        ))
    }
}
