//! One connection to a token directory's process. Its Hello names the token.

use std::sync::Arc;
use std::time::Duration;

use strongroom_engine::Channel;
use strongroom_vault::Refusal;
use strongroom_wire::limits::{FRAME_BYTES_BEFORE_ATTACH_MAX, IDLE_BEFORE_LOGIN_MS_MAX};
use strongroom_wire::message::{Operation, Pace, Reply, Request};

use super::tokens::{OpenToken, TokenRegistry};
use crate::net::request_loop::RequestHandler;
use crate::server::clients::{ClientService, malformed_request, panic_reply};

/// The handler of one connection.
pub(crate) struct TokenService {
    tokens: Arc<TokenRegistry>,
    channel: Channel,
    /// `None` before Hello.
    selected: Option<(Arc<OpenToken>, ClientService)>,
}

impl TokenService {
    pub(crate) fn new(tokens: Arc<TokenRegistry>, channel: Channel) -> Self {
        Self { tokens, channel, selected: None }
    }

    /// The service of this connection's token, whose state is now the file's.
    fn service(&mut self, request: &Request) -> Result<&mut ClientService, Refusal> {
        let (_, service) = match &mut self.selected {
            Some(selected) => {
                selected.0.replicator.refresh()?;
                selected
            }
            unselected @ None => {
                let token = match &request.operation {
                    Some(Operation::Hello(hello)) => self.tokens.get(&hello.token)?,
                    _ => self.tokens.get("")?,
                };
                let service = ClientService::new(&token.engine, self.channel.clone());
                unselected.insert((token, service))
            }
        };
        Ok(service)
    }
}

impl RequestHandler for TokenService {
    type Request = Request;
    type Reply = Reply;

    fn frame_bytes_max(&self) -> usize {
        let selected = self.selected.as_ref();
        selected.map_or(FRAME_BYTES_BEFORE_ATTACH_MAX, |(_, service)| service.frame_bytes_max())
    }

    fn idle_timeout(&self) -> Option<Duration> {
        match &self.selected {
            Some((_, service)) => service.idle_timeout(),
            None => Some(Duration::from_millis(IDLE_BEFORE_LOGIN_MS_MAX)),
        }
    }

    fn handle(&mut self, request: Request) -> Reply {
        match self.service(&request) {
            Ok(service) => service.handle(request),
            Err(refusal) => Reply {
                sequence: request.sequence,
                log_index: request.seen_index,
                status: refusal.ckr,
                message: refusal.message,
                ..Reply::default()
            },
        }
    }

    fn pace(request: &Request) -> Pace {
        request.pace()
    }

    fn sequence(request: &Request) -> u64 {
        request.sequence
    }

    fn panicked(&self, sequence: u64, message: String) -> Option<Reply> {
        Some(panic_reply(sequence, message))
    }

    fn malformed(&self) -> Reply {
        malformed_request()
    }
}
