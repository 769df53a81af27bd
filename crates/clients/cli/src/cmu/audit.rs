//! `getAuditLogs`: each HSM's log, as CloudWatch shows it.

use std::io::{BufWriter, Write as _};
use std::path::Path;

use strongroom_audit::{Record, RecordKind, text};
use strongroom_client::{Call as _, read_audit_records};
use strongroom_wire::message::AuditStatus;

use super::{CloudHsmMgmtUtil, usage_error};
use crate::commands::Session;
use crate::error::{Error, Result};
use crate::key_file;

pub(super) fn get_logs(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let [folder] = *arguments else { return Err(usage_error("getAuditLogs")) };
    let folder = Path::new(folder);
    std::fs::create_dir_all(folder).map_err(Error::file(folder))?;
    for (number, node) in cmu.servers() {
        let path = folder.join(format!("{}.log", node.hsm_id));
        let events = write(&mut cmu.session, &node.hsm_id, &path)?;
        let (address, path) = (&node.address, path.display());
        writeln!(cmu.out, "getAuditLogs success on server {number}({address}): {events} events")?;
        writeln!(cmu.out, "Written to: {path}")?;
    }
    Ok(())
}

/// Writes an HSM's management records, and returns their number.
fn write(session: &mut Session, hsm_id: &str, path: &Path) -> Result<u64> {
    let hsm_id = hsm_id.to_owned();
    let status = AuditStatus { hsm_id: hsm_id.clone(), ..AuditStatus::default() };
    let status = session.audit_status(status)?;
    let mut file = BufWriter::new(key_file::create(path, 0o600).map_err(Error::file(path))?);
    let (mut next, mut events) = (status.first, 0);
    while next <= status.last {
        let records = read_audit_records(&hsm_id, next, |request| session.read_audit(request))?;
        let Some(last) = records.last() else { break };
        next = last.sequence + 1;
        for record in records {
            let kind = u8::try_from(record.kind).ok().and_then(RecordKind::from_byte);
            let kind = kind.ok_or(Error::UnexpectedReply("ReadAudit"))?;
            let (sequence, body) = (record.sequence, record.body);
            if let Some(text) = text::of_record(&Record { sequence, kind, hash: [0; 32], body }) {
                file.write_all(text.as_bytes()).map_err(Error::file(path))?;
                events += 1;
            }
        }
    }
    file.flush().map_err(Error::file(path))?;
    Ok(events)
}
