//! The health check of a container that runs a server. The image has no HTTP client.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use strongroom_provisioner::{Error, Result, bail};

const TIMEOUT: Duration = Duration::from_secs(2);
const SUCCESS: &[u8; 12] = b"HTTP/1.1 200";

/// Asks for `/live`, not `/ready`: `init` waits for healthy servers, and a restart brings no majority back.
pub fn check_server(monitoring: SocketAddr) -> Result {
    let url = format!("http://{monitoring}/live");
    let ask = || {
        let mut stream = TcpStream::connect_timeout(&monitoring, TIMEOUT)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let request =
            format!("GET /live HTTP/1.1\r\nHost: {monitoring}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes())?;
        let mut status = [0; SUCCESS.len()];
        stream.read_exact(&mut status)?;
        Ok::<_, io::Error>(status)
    };
    let failed = format!("the container has no region, and no server responds on {url}");
    if ask().map_err(Error::io(failed))? != *SUCCESS {
        bail!("{url} reports a failure: check that --metrics names a server's port");
    }
    Ok(())
}
