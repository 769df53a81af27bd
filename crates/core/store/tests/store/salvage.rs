//! New stores from damaged ones.

use std::path::{Path, PathBuf};

use strongroom_store::{Error, SalvagedStore, WriteBatch};
use strongroom_vault::{Handle, State};
use tempfile::TempDir;

use crate::common::{Hsm, blob_of, folder, row, secrets};

/// A killed HSM's folder with 40 keys, and `pending` entries that are only in the log.
fn filled(pending: u64) -> (TempDir, PathBuf, State) {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("hsm");
    let mut hsm = Hsm::open(&path);
    let owner = hsm.set_up();
    for number in 0..40 {
        hsm.create(owner, &format!("key {number}"));
    }
    let next = hsm.store.log_state().next_index();
    let append = (next..next + pending).map(row).collect();
    hsm.store.commit(&WriteBatch { append, vote: Some(vec![7]), ..WriteBatch::default() }).unwrap();
    (root, path, hsm.state)
}

fn change(path: &Path, statements: &str) {
    rusqlite::Connection::open(path.join("store.db")).unwrap().execute_batch(statements).unwrap();
}

/// The number of losses, the audit chain among them; 0 for an intact store.
fn salvage(path: &Path) -> Result<usize, Error> {
    let folder = folder(path);
    let secrets = secrets(&folder);
    let Some(salvage) = SalvagedStore::examine(folder, secrets)? else { return Ok(0) };
    let losses = salvage.losses().len();
    assert!(salvage.finish()?.exists());
    Ok(losses)
}

#[test]
fn damaged_history_costs_no_record_and_no_pending_change() {
    for damage in [
        "UPDATE audit SET sealed = x'00' WHERE seq = 3",
        "DELETE FROM audit",
        "UPDATE log SET sealed = x'00' WHERE idx = 3",
        "INSERT INTO records VALUES (x'01', 1, x'00')",
    ] {
        let (_root, path, before) = filled(2);
        assert_eq!(salvage(&path).unwrap(), 0);
        change(&path, damage);
        assert!(Hsm::try_open(&path).is_err(), "{damage}");
        std::fs::write(path.join("store.db.salvaging"), "left by a crash").unwrap();
        assert_eq!(salvage(&path).unwrap(), 1, "{damage}");
        let hsm = Hsm::open(&path);
        assert_eq!(hsm.state.digest(), before.digest());
        let first = before.applied().0;
        assert_eq!(hsm.store.log(0..u64::MAX).unwrap(), [row(first), row(first + 1)]);
        assert_eq!((hsm.store.vote(), hsm.store.boot().number), (Some(&[7][..]), 3));
    }
}

#[test]
fn damage_that_could_hide_a_restriction_is_refused_and_nothing_changes() {
    for (pending, damage) in [
        (0, "DELETE FROM records WHERE version = 20"),
        (0, "UPDATE records SET key = zeroblob(16) WHERE version = 20"),
        (
            0,
            "DELETE FROM records WHERE version = 20; UPDATE records SET sealed = x'00' WHERE version = 21",
        ),
        (0, "UPDATE meta SET sealed = x'00'"),
        (1, "UPDATE records SET sealed = x'00' WHERE version = 20"),
        (1, "DELETE FROM log WHERE idx = (SELECT max(idx) FROM log)"),
    ] {
        let (_root, path, _) = filled(pending);
        change(&path, damage);
        let before = std::fs::read(path.join("store.db")).unwrap();
        assert!(matches!(salvage(&path), Err(Error::Unsalvageable(_))), "{damage}");
        assert!(std::fs::read(path.join("store.db")).unwrap() == before, "{damage}");
    }
}

#[test]
fn after_a_flipped_bit_or_a_lost_page_each_key_is_whole_or_reported() {
    let (_root, path, before) = filled(0);
    let file = path.join("store.db");
    let good = std::fs::read(&file).unwrap();
    let bits = (0..good.len()).step_by(499).map(|at| (at..at + 1, good[at] ^ 4));
    let pages = (0..good.len()).step_by(4096).map(|at| (at..at + 4096, 0));
    let (mut salvaged, mut refused) = (0, 0);
    for (range, byte) in bits.chain(pages) {
        let mut bytes = good.clone();
        bytes[range.clone()].fill(byte);
        for stale in ["store.db-wal", "store.db-shm"] {
            let _ = std::fs::remove_file(path.join(stale));
        }
        std::fs::write(&file, bytes).unwrap();
        let Ok(losses) = salvage(&path) else {
            refused += 1;
            continue;
        };
        salvaged += usize::from(losses > 0);
        let hsm = Hsm::try_open(&path).unwrap_or_else(|e| panic!("{range:?}: {e}"));
        assert!(hsm.state.object_count() + losses.saturating_sub(1) >= 40, "{range:?}");
        for object in hsm.state.objects_after(Handle(0)) {
            assert_eq!(Some(object), before.object(object.handle));
            let label = str::from_utf8(&object.meta.label).unwrap();
            assert_eq!(hsm.blobs.read(object.id).unwrap(), Some(blob_of(label)), "{range:?}");
        }
    }
    println!("{salvaged} salvaged, {refused} refused");
    assert!(salvaged > 2 * refused);
}
