//! Replaces `local` on platforms that can't run an HSM.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use strongroom_wire::message::Personality;

use super::{connection::RequestFailure, socket::Socket};
use crate::Error;
use crate::client::ClientState;

/// Has no values.
pub(crate) enum LocalHsm {}

impl LocalHsm {
    pub(crate) fn new(
        dir: &Path,
        _: Option<Personality>,
        _: Option<PathBuf>,
    ) -> Result<Self, Error> {
        Err(Error::Config(format!(
            "a local HSM ({}) runs on Linux only: set STRONGROOM_CONFIG to a cluster's \
             client.json, or install it as the system's configuration",
            dir.display()
        )))
    }

    pub(crate) fn for_softhsm2_token(
        dir: &Path,
        _: &str,
        _: u32,
        library_dir: Option<PathBuf>,
    ) -> Result<Self, Error> {
        Self::new(dir, None, library_dir)
    }

    pub(crate) fn sibling(&self, _: &str) -> Self {
        match *self {}
    }

    pub(crate) fn open_connector(&self, _: &Arc<ClientState>) -> bool {
        match *self {}
    }

    pub(crate) fn share_connections(&self, _: &Arc<ClientState>) {
        match *self {}
    }

    pub(crate) fn forget_connector(&self) {
        match *self {}
    }

    pub(crate) fn token(&self) -> &str {
        match *self {}
    }

    pub(crate) fn connect(&self) -> Result<Socket, RequestFailure> {
        match *self {}
    }
}
