//! Shows admins and auditors the parts of the gateways' records that decide who may use a key.
//!
//! The rest of a record stays its owner's. The gateways' crates interpret what is shown.

use prost::Message as _;
use prost::encoding::{self, DecodeContext};
use strongroom_audit::inventory::AccessRecord;
use strongroom_vault::user_records::{UserRecord, key_id, without_region};
use strongroom_vault::{Action, Handle, State, UserId};
use strongroom_wire::limits::FOUND_BYTES_ENOUGH;
use strongroom_wire::message::{AccessRecordsReply, Outcome, ReadAccessRecords};

use crate::connection::Connection;
use crate::error::Error;

/// The first byte of the values whose fields are known here.
const FORMAT: u8 = 1;

/// A field that is shown, and for a message the only fields of its own that are.
type ShownField = (u32, Option<&'static [u32]>);

/// The shown fields of a record, by the tables of `docs/spec/kms.md` and `docs/spec/kmip.md`; `None` if it is not shown.
fn shown_fields(name: &str) -> Option<&'static [ShownField]> {
    Some(match without_region(name).split('/').next()? {
        // Its id and region, and whether it is an emulator.
        "account" => &[(1, None), (2, None), (3, None)],
        // Its user and rights, and an application's key and binding.
        "access" => &[(2, None), (3, None), (7, Some(&[1, 2]))],
        "role" => &[(1, None)],
        // What policies can test: spec, usage, tags and origin. Then the policy, and whether it counts.
        "key" => &[(1, None), (2, None), (7, None), (10, None), (6, None), (16, None)],
        // Its grantee and operations, and whether it has constraints.
        "grant" => &[(1, None), (4, None), (5, Some(&[])), (6, Some(&[])), (8, Some(&[2]))],
        // Its name and group, whether it may fetch, and its expiry.
        "client" => &[(1, None), (2, None), (3, None), (5, None)],
        "object" => &[],
        _ => return None,
    })
}

/// A message with only these fields; `None` if it is malformed.
fn filter_fields(mut message: &[u8], fields: &[ShownField]) -> Option<Vec<u8>> {
    let mut filtered = Vec::new();
    while !message.is_empty() {
        let start = message;
        let (tag, wire_type) = encoding::decode_key(&mut message).ok()?;
        let mut value = message;
        encoding::skip_field(wire_type, tag, &mut message, DecodeContext::default()).ok()?;
        match fields.iter().find(|(shown, _)| *shown == tag) {
            None => {}
            Some((_, None)) => filtered.extend(&start[..start.len() - message.len()]),
            Some((_, Some(inner))) => {
                let length = prost::decode_length_delimiter(&mut value).ok()?;
                let inner = Vec::from_iter(inner.iter().map(|tag| (*tag, None)));
                let value = filter_fields(value.get(..length)?, &inner)?;
                encoding::bytes::encode(tag, &value, &mut filtered);
            }
        }
    }
    Some(filtered)
}

/// `None` if the record decides nothing.
pub(super) fn access_record(state: &State, record: &UserRecord) -> Option<AccessRecord> {
    let fields = shown_fields(&record.name)?;
    let message = record.content.value.strip_prefix(&[FORMAT]);
    let is_key = key_id(&record.name).is_some();
    Some(AccessRecord {
        owner: state.owner_name(record.owner).unwrap_or_default().to_owned(),
        name: record.name.clone(),
        value: message.and_then(|it| filter_fields(it, fields)),
        handles: record.keys.iter().filter(|_| is_key).map(|it| it.handle.0).collect(),
    })
}

/// An owner's records that begin with `prefix` and sort after `after`.
pub(super) fn records_after<'a>(
    state: &'a State,
    owner: UserId,
    prefix: &'a str,
    after: &'a str,
) -> impl Iterator<Item = &'a UserRecord> {
    let records = state.user_records(owner, "", prefix.max(after));
    records.skip_while(move |it| it.name == after).take_while(move |it| it.name.starts_with(prefix))
}

impl Connection {
    /// The next records that concern one key.
    pub(crate) fn read_access_records(
        &mut self,
        ReadAccessRecords { handle, after }: &ReadAccessRecords,
    ) -> Result<Outcome, Error> {
        self.may(&Action::ReadAudit)?;
        self.read_barrier()?;
        self.view(|state, _| {
            let mut reply = AccessRecordsReply::default();
            let Some(holder) = state.holder_of(Handle(*handle)) else {
                return Ok(Outcome::AccessRecords(reply));
            };
            let grants = format!("grant/{}/", key_id(&holder.name).unwrap_or_default());
            let mut prefixes = ["access/", "account", "client/", &grants, &holder.name, "role/"];
            prefixes.sort_unstable();
            let records =
                prefixes.iter().flat_map(|it| records_after(state, holder.owner, it, after));
            let mut bytes = 0;
            for record in records.filter_map(|it| access_record(state, it)) {
                bytes += record.encoded_len();
                reply.records.push(record.encode_to_vec());
                if bytes >= FOUND_BYTES_ENOUGH {
                    break;
                }
            }
            Ok(Outcome::AccessRecords(reply))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sealed_secrets_of_access_keys_are_left_out() {
        let stored = b"\x0a\x02SS\x12\x03bob\x18\x02\x3a\x09\x0a\x01k\x10\x07\x22\x02SS";
        let fields = shown_fields("access/AKIA1").unwrap();
        let shown = filter_fields(stored, fields).unwrap();
        assert_eq!(shown, b"\x12\x03bob\x18\x02\x3a\x05\x0a\x01k\x10\x07");
        assert_eq!(filter_fields(&stored[..stored.len() - 1], fields), None);
        for name in ["xks/1", "session-key/1", "authority/gateway/1", "import/1", "accounts"] {
            assert!(shown_fields(name).is_none(), "{name}");
        }
    }
}
