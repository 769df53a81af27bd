//! The health check of a container that runs a server. The image has no HTTP client.

use std::net::SocketAddr;

use strongroom_provisioner::service_health::http_get;
use strongroom_provisioner::{Error, Result, bail};

/// Asks for `/live`, not `/ready`: `init` waits for healthy servers, and a restart brings no majority back.
pub fn check_server(monitoring: SocketAddr) -> Result {
    let url = format!("http://{monitoring}/live");
    let failed = format!("the container has no region, and no server responds on {url}");
    if !http_get(monitoring, "/live").map_err(Error::io(failed))?.is_ok {
        bail!("{url} reports a failure: check that --metrics names a server's port");
    }
    Ok(())
}
