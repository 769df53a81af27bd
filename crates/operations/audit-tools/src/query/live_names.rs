//! Asks the cluster for the names of its present users and keys, so that a query need not find them in older records.

use prost::Message as _;
use strongroom_audit::inventory::KeyEntry;
use strongroom_client::{Call as _, Client};
use strongroom_provisioner::Result;
use strongroom_wire::message::ListKeys;

use super::NameIndex;

/// Later than any record.
const NOW_MS: u64 = u64::MAX;

pub(super) fn add_users(client: &Client, names: &mut NameIndex) -> Result {
    for user in client.session(0).list_users()?.users {
        names.add_user(user.id, NOW_MS, user.user);
    }
    Ok(())
}

/// Adds the live and the deleted keys that have `text` in a name.
pub(super) fn add_keys_named(client: &Client, names: &mut NameIndex, text: &str) {
    for deleted in [false, true] {
        add_keys(client, names, ListKeys { text: text.to_owned(), deleted, ..ListKeys::default() });
    }
}

/// Adds a live key.
pub(super) fn add_key(client: &Client, names: &mut NameIndex, handle: u64) {
    add_keys(client, names, ListKeys { handle, ..ListKeys::default() });
}

/// An error is ignored: an older HSM lists no keys, and the query then reads the names in the logs.
fn add_keys(client: &Client, names: &mut NameIndex, mut request: ListKeys) {
    while let Ok(page) = client.session(0).list_keys(request.clone()) {
        for listed in page.keys {
            let Ok(entry) = KeyEntry::decode(&*listed.entry) else { continue };
            let exact = listed.is_exact_match.then(|| request.text.clone());
            // Such a name stands for the whole key, and a public half's own label does not.
            let exact = exact.filter(|name| *name != entry.label);
            for name in listed.aliases.into_iter().chain(exact) {
                names.add_key_name(name, entry.whole_key());
            }
            names.add_key(entry, NOW_MS);
        }
        request.after = page.next;
        if page.next == 0 {
            break;
        }
    }
}
