//! Reads a page of an audit log, and joins the parts of a record that is longer than a page.

use strongroom_wire::limits::AUDIT_BODY_BYTES_READ_MAX;
use strongroom_wire::message::{AuditPage, AuditRecord, ReadAudit};

use crate::UnexpectedReply;

/// Whole records of an HSM's log from `from` on, as many as one reply begins; none if the log ends before. `send` sends
/// one request.
///
/// # Errors
/// Those of `send`, or if the parts don't belong together.
pub fn read_audit_records<E: From<UnexpectedReply>>(
    hsm_id: &str,
    from: u64,
    mut send: impl FnMut(ReadAudit) -> Result<AuditPage, E>,
) -> Result<Vec<AuditRecord>, E> {
    const UNEXPECTED: UnexpectedReply = UnexpectedReply("ReadAudit");
    let mut read = |from, offset: usize| {
        let request =
            ReadAudit { hsm_id: hsm_id.to_owned(), from, body_offset: Some(offset as u64) };
        send(request).map(|page| page.records)
    };
    let mut records = read(from, 0)?;
    let Some(record) = records.first_mut() else { return Ok(records) };
    if record.body_bytes_left > AUDIT_BODY_BYTES_READ_MAX.saturating_sub(record.body.len()) as u64 {
        return Err(UNEXPECTED.into());
    }
    while record.body_bytes_left > 0 {
        let part = read(record.sequence, record.body.len())?.into_iter().next();
        let continues = |part: &AuditRecord| {
            part.hash == record.hash
                && !part.body.is_empty()
                && record.body_bytes_left.checked_sub(part.body.len() as u64)
                    == Some(part.body_bytes_left)
        };
        let part = part.filter(continues).ok_or(UNEXPECTED)?;
        record.body.extend_from_slice(&part.body);
        record.body_bytes_left = part.body_bytes_left;
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(parts: &[(u8, &[u8], u64)]) -> Result<Vec<u8>, UnexpectedReply> {
        let (mut parts, mut offset) = (parts.iter(), 0);
        let mut records = read_audit_records("hsm-a", 7, |request| {
            assert_eq!((request.from, request.body_offset), (7, Some(offset)));
            let records = parts.next().map(|&(hash, body, body_bytes_left)| {
                offset += body.len() as u64;
                AuditRecord {
                    sequence: 7,
                    kind: 3,
                    hash: vec![hash],
                    body: body.to_vec(),
                    body_bytes_left,
                }
            });
            Ok::<_, UnexpectedReply>(AuditPage { records: Vec::from_iter(records) })
        })?;
        Ok(records.remove(0).body)
    }

    #[test]
    fn parts_are_joined() {
        assert_eq!(read(&[(1, b"ab", 3), (1, b"cd", 1), (1, b"e", 0)]).unwrap(), b"abcde");
    }

    #[test]
    fn inconsistent_parts_are_refused() {
        for second in [(2, &b"cd"[..], 0), (1, b"", 2), (1, b"c", 0), (1, b"abcd", 0)] {
            assert!(read(&[(1, b"ab", 2), second]).is_err(), "{second:?}");
        }
        assert!(read(&[(1, b"ab", 2)]).is_err(), "the record was pruned meanwhile");
        assert!(read(&[(1, b"ab", u64::MAX), (1, b"c", u64::MAX - 1)]).is_err());
    }
}
