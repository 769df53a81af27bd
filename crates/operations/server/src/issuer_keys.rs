//! Fetches the keys of token issuers for the HSM, which opens no connections. The HSM decides when, and reads the result.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use strongroom_aws::http_client::{HttpSettings, parse_endpoint};
use strongroom_files::pem;
use strongroom_provisioner::admin::AdminClient;
use strongroom_wire::limits::ISSUER_KEYS_BYTES_MAX;
use strongroom_wire::supervision::{FetchedIssuerKeys, IssuerSource};

use crate::process::spawn;
use crate::supervisor::ServerSupervisor;

const FETCH_TIMEOUT: Duration = Duration::from_secs(8);
const CA_CERTIFICATES_MAX: usize = 200;

/// Starts the fetches that are due, each on a thread, so that a silent issuer delays no other.
pub(crate) fn start_due(server: &Arc<ServerSupervisor>, connection: &mut Option<AdminClient>) {
    // Only a majority can store keys.
    let is_ready = server.sample().is_some_and(|sample| sample.is_ready());
    let Some(claimed) = server.claimed().filter(|_| is_ready) else { return };
    let Some(mut hsm) = connection.take().or_else(|| server.connect(&claimed).ok()) else { return };
    let Ok(due) = hsm.due_issuers() else { return };
    *connection = Some(hsm);
    for source in due {
        let claimed = Arc::clone(&claimed);
        // If no result arrives, the HSM asks again.
        let _ = spawn(server, "issuer-keys", move |server| {
            let (document, error) = match download(&source) {
                Ok(document) => (document, String::new()),
                Err(error) => (Vec::new(), error.to_string()),
            };
            let fetched =
                FetchedIssuerKeys { id: source.id, version: source.version, document, error };
            if let Err(error) =
                server.connect(&claimed).and_then(|mut hsm| hsm.finish_issuer_fetch(fetched))
            {
                tracing::warn!(
                    "cannot give the HSM the keys from {}; will retry: {error}",
                    source.jwks_url
                );
            }
        });
    }
}

/// It follows no redirect: the admins have fixed the address.
fn download(source: &IssuerSource) -> Result<Vec<u8>, Box<dyn Error>> {
    let url = parse_endpoint(&source.jwks_url)?;
    let mut http = HttpSettings::new(&|name| std::env::var(name).ok().filter(|it| !it.is_empty()))?;
    if !source.jwks_ca.is_empty() {
        http.trust_only(&pem::certificates(source.jwks_ca.as_bytes(), CA_CERTIFICATES_MAX)?);
    }
    let mut response = http.agent(&url, FETCH_TIMEOUT).get(&url).call()?;
    let hint = match response.status().as_u16() {
        200 => {
            return Ok(response
                .body_mut()
                .with_config()
                .limit(ISSUER_KEYS_BYTES_MAX as u64)
                .read_to_vec()?);
        }
        300..=399 => ", and redirects are not followed",
        401 | 403 => ", but the keys must be readable without a login",
        _ => "",
    };
    Err(format!("the answer is {}{hint}", response.status()).into())
}
