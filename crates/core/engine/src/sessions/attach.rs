//! The start of a connection: Hello agrees on the protocol, and Attach identifies the client.
//!
//! A ticket alone is worth nothing: its key must sign this channel, and its login must still be open.

use std::sync::Arc;
use std::time::Duration;

use cryptoki_sys::*;
use strongroom_vault::{Actor, ClientId, LogIndex, LoginId, Personality, Phase, Principal, State};
use strongroom_wire::message::{self, Attach, ClusterPhase, Hello, HelloReply, Outcome};
use strongroom_wire::{API_LEVEL_MAX, API_LEVEL_MIN};

use crate::auth::ticket::LoginClaim;
use crate::cluster::governance::hsms_and_zone;
use crate::connection::Connection;
use crate::error::{Error, bail};

/// An HSM that has contact again settles its logins in its next housekeeping, which is each second.
const ADOPTION_MS_MAX: u64 = 2000;

impl Connection {
    pub(crate) fn hello(&mut self, hello: &Hello) -> Result<Outcome, Error> {
        let Some(level) = strongroom_wire::negotiate(hello.api_level_min, hello.api_level_max)
        else {
            bail!(
                "client and HSM versions are incompatible: this HSM supports API levels \
                 {API_LEVEL_MIN} to {API_LEVEL_MAX}"
            );
        };
        let mut server_nonce = Vec::new();
        if self.channel.local {
            strongroom_crypto::random(&mut self.channel.binding)?;
            server_nonce = self.channel.binding.to_vec();
        }
        self.level = Some(level);
        tracing::debug!(peer = %self.channel.peer, client = ?hello.client_name, "hello");
        let hsm_id = self.engine.identity.hsm_id.clone();
        let (cluster_id, phase, personality, (hsms, zone)) = self.read_state(|state| {
            let place = hsms_and_zone(state, &hsm_id);
            (state.cluster_id().to_owned(), state.phase(), state.personality(), place)
        });
        let phase = match phase {
            Phase::Uninitialized => ClusterPhase::Uninitialized,
            Phase::Initialized => ClusterPhase::Initialized,
            Phase::Active => ClusterPhase::Active,
        };
        self.personality = personality;
        let personality = match personality {
            Personality::CloudHsm => message::Personality::CloudHsm,
            Personality::Token => message::Personality::Token,
            Personality::SoftHsm2 => message::Personality::SoftHsm2,
        };
        Ok(Outcome::Hello(Box::new(HelloReply {
            takes_destroyed: true,
            api_level: level,
            hsm_id,
            cluster_id,
            phase: phase.into(),
            personality: personality.into(),
            server_nonce,
            fips_mode: self.engine.identity.fips_mode,
            hsms,
            zone,
            time_ms: (self.engine.clock)(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            lineage_id: self.read_state(State::lineage_id),
            topology: None,
            // The process around the engine knows these.
            cores: 0,
            api_cluster_id: String::new(),
        })))
    }

    /// Ties the connection to a client. A second Attach replaces the first.
    pub(crate) fn attach(&mut self, attach: &Attach) -> Result<(), Error> {
        let client = ClientId::from_slice(&attach.client_id)
            .ok_or_else(|| Error::arguments("the client id must be 16 bytes long"))?;
        let claim = if attach.ticket.is_empty() {
            None
        } else {
            let domain = self.read_state(State::masking_domain);
            let claim = self
                .engine
                .tickets
                .check(&attach.ticket, &attach.proof, &self.channel.binding, client, &domain)
                .map_err(|error| Error::caller(CKR_USER_NOT_LOGGED_IN, error.to_string()))?;
            Some(claim)
        };
        self.attach_claim(client, claim)
    }

    /// Does the Attach that would follow a greeting or a login, which saves a round trip. The login needs no proof,
    /// because its credentials came over this connection. Returns whether the connection is now attached.
    pub(crate) fn attach_after(
        &mut self,
        client_id: &[u8],
        result: &mut Result<Option<Outcome>, Error>,
    ) -> bool {
        let claim = match result {
            Ok(Some(Outcome::Hello(hello))) if self.engine.check_contact().is_ok() => {
                hello.topology = Some(self.topology());
                None
            }
            Ok(Some(Outcome::Login(_))) if self.request.opened_login.is_some() => {
                self.request.opened_login
            }
            _ => return false,
        };
        ClientId::from_slice(client_id).is_some_and(|id| self.attach_claim(id, claim).is_ok())
    }

    fn attach_claim(&mut self, client: ClientId, claim: Option<LoginClaim>) -> Result<(), Error> {
        if let Some(claim) = claim {
            // The login itself decides: it may have ended since the ticket was issued.
            let (who, client_key) = match self.login_of(claim.login) {
                // It may have been opened a moment ago, by way of another HSM.
                Err(_) => {
                    self.read_barrier()?;
                    self.await_login(claim.login)?
                }
                known => known?,
            };
            if who.user() != Some(claim.user)
                || who.role() != Some(claim.role)
                || client_key != Some(claim.client_key)
            {
                bail!(CKR_USER_NOT_LOGGED_IN, "the ticket belongs to another login");
            }
        }
        self.detach();
        if let Some(claim) = claim {
            let login = self.engine.clients.use_login(claim.login, claim.user);
            // Logged out, though the change has not been made yet.
            self.login = Some(login.ok_or_else(|| {
                Error::caller(CKR_USER_NOT_LOGGED_IN, "the client has logged out")
            })?);
        }
        self.claim = claim;
        self.age_limit = self.read_age_limit();
        self.login_expires_ms = self.read_login_expiry();
        self.client = Some(self.engine.clients.attach(client));
        Ok(())
    }

    /// As [`Connection::login_of`], but waits for a login from a cut-off HSM that is about to register it.
    fn await_login(&mut self, login: LoginId) -> Result<(Principal, Option<[u8; 32]>), Error> {
        let engine = Arc::clone(&self.engine);
        let until_ms = engine.running_clock.monotonic_ms().saturating_add(ADOPTION_MS_MAX);
        loop {
            let known = self.login_of(login);
            let left_ms = until_ms.saturating_sub(engine.running_clock.monotonic_ms());
            if known.is_err()
                && login.began_cut_off()
                && engine.partition_logins.login(login).is_none()
                && engine.is_cut_off()
                && self.read_state(|state| state.members().count() > 1)
            {
                // The HSM that gave it still knows it, so the client must keep it and go back there.
                return Err(engine.no_change());
            }
            if known.is_ok() || !login.began_cut_off() || engine.is_cut_off() || left_ms == 0 {
                return known;
            }
            let next = LogIndex(self.durable().0 + 1);
            if !engine.replicator.state().wait(next, Duration::from_millis(left_ms)) {
                return known;
            }
        }
    }

    /// A login's user, and the client key that opened it.
    fn login_of(&mut self, login: LoginId) -> Result<(Principal, Option<[u8; 32]>), Error> {
        let engine = Arc::clone(&self.engine);
        self.read_state(|state| {
            let who = engine.partition_logins.principal(state, Actor::Login(login))?;
            let known = state.login(login).map(|known| known.client_key);
            let local = || engine.partition_logins.login(login).map(|local| local.client_key);
            Ok((who, known.or_else(local)))
        })
    }

    /// The connection acts for nobody from now on. The login stays open.
    pub(crate) fn leave_login(&mut self) {
        self.claim = None;
        if let Some(login) = self.login.take() {
            self.engine.clients.leave_login(login.id, (self.engine.clock)());
        }
    }

    /// Undoes an Attach. The login stays open.
    pub fn detach(&mut self) {
        self.leave_login();
        if let Some(client) = self.client.take() {
            self.engine.clients.detach(&client, (self.engine.clock)());
        }
        self.authorizations.clear();
    }
}
