//! `getCert`

use std::path::Path;

use super::{CloudHsmMgmtUtil, usage_error};
use crate::error::{Result, bail};
use crate::key_file;
use crate::legacy::certificates;

pub(super) fn get(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let [file, kind] = *arguments else { return Err(usage_error("getCert")) };
    let Some(number) = cmu.only else {
        bail!("getCert works only in server mode: run 'server 0' first")
    };
    let text = certificates::pem(cmu.config.as_ref(), &cmu.nodes[number], kind)?;
    key_file::write(Path::new(file), &text, 0o644)?;
    writeln!(cmu.out, "getCert Success")?;
    Ok(())
}
