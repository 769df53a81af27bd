//! Commands that describe the servers and HSMs.

use strongroom_client::Call as _;

use super::{CloudHsmMgmtUtil, Login};
use crate::error::{Result, bail, usage};

impl CloudHsmMgmtUtil {
    /// The number of a server, as it is typed.
    fn server_number(&self, text: &str) -> Result<usize> {
        let number = text.parse().ok().filter(|number| *number < self.nodes.len());
        number.ok_or_else(|| usage!("There is no server {text}"))
    }
}

pub(super) fn enter_server(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let [number] = *arguments else { bail!("Usage: server <number>") };
    let number = cmu.server_number(number)?;
    if !cmu.nodes[number].connected {
        bail!("Server {number} is not connected");
    }
    cmu.only = Some(number);
    writeln!(cmu.out, "Server is in 'E2' mode...")?;
    Ok(())
}

pub(super) fn leave_server(cmu: &mut CloudHsmMgmtUtil, _: &[&str]) -> Result<()> {
    match cmu.only.take() {
        Some(_) => Ok(()),
        None => Err(usage!("Not in server mode: use 'quit' to exit the program")),
    }
}

pub(super) fn server_info(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let ["server", number] = *arguments else { bail!("Usage: info server <number>") };
    let number = cmu.server_number(number)?;
    let node = &cmu.nodes[number];
    let state = if node.connected { "Connected" } else { "Disconnected" };
    let login = match &cmu.login {
        Login::Nobody => "Not logged in".to_owned(),
        Login::Unactivated => "Logged in as 'admin(PRECO)'".to_owned(),
        Login::User(kind, name) => format!("Logged in as '{name}({kind})'"),
    };
    writeln!(cmu.out, "Id\tName\t\t\tHostname\t Port\tState\t\tPartition\t        LoginState")?;
    let (address, port, hsm) = (&node.address, node.port, &node.hsm_id);
    writeln!(cmu.out, "{number}\t{address}\t\t{address}\t{port}\t{state}\t{hsm}\t        {login}")?;
    Ok(())
}

pub(super) fn hsm_info(cmu: &mut CloudHsmMgmtUtil, _: &[&str]) -> Result<()> {
    let hsm = cmu.session.hsm_info()?;
    for (number, node) in cmu.servers() {
        writeln!(cmu.out, "Getting HSM Info on server {number}({}) ...", node.address)?;
        write!(cmu.out, "{}", crate::legacy::hsm::text(&hsm, &node.hsm_id))?;
    }
    Ok(())
}
