//! `GET /metrics`, for Prometheus: with the token of a file that only this user reads, since it cannot sign
//! requests as AWS's programs do.

use std::path::Path;
use std::sync::Arc;

use strongroom_files::hex;
use strongroom_seal::write_atomically;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::HttpRequest;
use crate::error::Error;
use crate::ids;
use crate::metrics::LatestReadings;

const PATH: &str = "/metrics";

/// Answers scrapes.
pub(crate) struct MetricsEndpoint {
    token: Zeroizing<String>,
    latest: Arc<LatestReadings>,
}

impl MetricsEndpoint {
    /// Reads the token file, or creates it.
    ///
    /// # Errors
    /// If it does not read, or cannot be made.
    pub(crate) fn open(file: &Path, latest: Arc<LatestReadings>) -> Result<Self, Error> {
        let token = match strongroom_files::read(file, strongroom_files::text::decode) {
            Ok(text) => Zeroizing::new(text.trim().to_owned()),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
                let bytes = Zeroizing::new(ids::random::<32>()?);
                let token = Zeroizing::new(hex(&*bytes));
                write_atomically(file, token.as_bytes())?;
                tracing::warn!("created a new token for /metrics in {}", file.display());
                token
            }
            Err(e) => return Err(Error::io(file.display().to_string())(e)),
        };
        if token.len() < 32 {
            let problem = format!(
                "the metrics token in {} is too short; remove the file to get a new one",
                file.display()
            );
            return Err(Error::OtherState(problem));
        }
        Ok(Self { token, latest })
    }

    #[cfg(test)]
    pub(super) fn token(&self) -> &str {
        &self.token
    }

    /// The status and text for a scrape; `None` for any other request.
    pub(super) fn answer(&self, request: &HttpRequest, now_ms: u64) -> Option<(u16, String)> {
        if request.path != PATH || request.method != "GET" {
            return None;
        }
        let given = request.text("authorization").and_then(|text| text.strip_prefix("Bearer "));
        let given = given.unwrap_or_default().as_bytes();
        if bool::from(given.ct_eq(self.token.as_bytes())) {
            Some((200, self.latest.text(now_ms)))
        } else {
            let message = "Unauthorized: send the content of the control plane's file metrics-token as a \
                Bearer token.\n";
            Some((401, message.to_owned()))
        }
    }
}
