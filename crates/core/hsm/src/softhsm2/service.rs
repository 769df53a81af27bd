//! One connection to a token directory's process. Its last Hello names the token.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use strongroom_engine::Channel;
use strongroom_vault::Refusal;
use strongroom_wire::frame::FrameError;
use strongroom_wire::limits::{FRAME_BYTES_BEFORE_ATTACH_MAX, IDLE_BEFORE_LOGIN_MS_MAX};
use strongroom_wire::message::{DescribedTokens, Operation, Outcome, Pace, Reply, Request};
use strongroom_wire::write_buffer::WriteBuffer;

use super::tokens::{OpenToken, TokenRegistry};
use crate::net::request_loop::RequestHandler;
use crate::server::clients::{ClientService, malformed_request, panic_reply};

/// The handler of one connection.
pub(crate) struct TokenService {
    tokens: Arc<TokenRegistry>,
    channel: Channel,
    /// `None` before Hello.
    selected: Option<SelectedToken>,
    /// The tokens of earlier Hellos, by name. They count as connected, so the program's logins there stay.
    earlier: HashMap<String, SelectedToken>,
    /// Whether the file was checked since the last read. Once is enough for a batch.
    is_refreshed: bool,
}

struct SelectedToken {
    name: String,
    token: Arc<OpenToken>,
    service: ClientService,
}

impl TokenService {
    pub(crate) fn new(tokens: Arc<TokenRegistry>, channel: Channel) -> Self {
        Self { tokens, channel, selected: None, earlier: HashMap::new(), is_refreshed: false }
    }

    /// The service of this connection's token, whose state is now the file's.
    fn service(&mut self, request: &Request) -> Result<&mut ClientService, Refusal> {
        let named = match &request.operation {
            Some(Operation::Hello(hello)) => Some(&hello.token),
            _ => None,
        };
        if let Some(left) = self.selected.take_if(|_| named.is_some()) {
            self.earlier.insert(left.name.clone(), left);
        }
        let selected = match &mut self.selected {
            Some(selected) => {
                if !self.is_refreshed {
                    selected.token.replicator.refresh()?;
                    self.is_refreshed = true;
                }
                selected
            }
            unselected @ None => {
                let name = named.cloned().unwrap_or_default();
                let token = self.tokens.get(&name)?;
                let service = ClientService::new(&token.engine, self.channel.clone());
                unselected.insert(SelectedToken { name, token, service })
            }
        };
        Ok(&mut selected.service)
    }
}

impl RequestHandler for TokenService {
    type Request = Request;
    type Reply = Reply;

    fn frame_bytes_max(&self) -> usize {
        let selected = self.selected.as_ref();
        selected.map_or(FRAME_BYTES_BEFORE_ATTACH_MAX, |it| it.service.frame_bytes_max())
    }

    fn idle_timeout(&self) -> Option<Duration> {
        match &self.selected {
            _ if !self.earlier.is_empty() => None,
            Some(selected) => selected.service.idle_timeout(),
            None => Some(Duration::from_millis(IDLE_BEFORE_LOGIN_MS_MAX)),
        }
    }

    fn after_read(&mut self) {
        self.is_refreshed = false;
    }

    fn handle(&mut self, request: Request) -> Reply {
        let blank = || Reply {
            sequence: request.sequence,
            log_index: request.seen_index,
            ..Reply::default()
        };
        if let Some(Operation::DescribeTokens(describe)) = &request.operation {
            let tokens = describe.names.iter().map(|name| self.tokens.describe(name)).collect();
            let outcome = Some(Outcome::DescribedTokens(DescribedTokens { tokens }));
            return Reply { outcome, ..blank() };
        }
        match self.service(&request) {
            Ok(service) => service.handle(request),
            Err(refusal) => Reply { status: refusal.ckr, message: refusal.message, ..blank() },
        }
    }

    fn encode(reply: Reply, outgoing: &mut WriteBuffer) -> Result<(), FrameError> {
        ClientService::encode(reply, outgoing)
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
