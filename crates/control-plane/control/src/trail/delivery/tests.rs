//! Files that come, once, and a chain of digests that holds.

use std::collections::BTreeMap;
use std::io::Read;

use aws_lc_rs::signature::{RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};
use flate2::read::GzDecoder;

use super::*;

const ACCOUNT: &str = "111122223333";
const NOON: u64 = 1_795_521_600;

struct World {
    history: Arc<HistoryDatabase>,
    delivery: TrailDelivery,
    folder: tempfile::TempDir,
}

impl World {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let history = Arc::new(HistoryDatabase::in_memory());
        let key_file = folder.path().join("key");
        let region = "sr-central-1";
        let place = (folder.path().join("trail"), None);
        let delivery = TrailDelivery::new(Arc::clone(&history), region, place, key_file);
        Self { history, delivery, folder }
    }

    fn happens(&self, numbers: std::ops::Range<u64>) {
        for number in numbers {
            let event = TrailEvent {
                id: number.to_string(),
                account: ACCOUNT.to_owned(),
                time_ms: (NOON + number) * 1000,
                source: String::new(),
                name: String::new(),
                read_only: false,
                user: None,
                access_key: None,
                resources: Vec::new(),
                record: json!({ "eventID": number }),
            };
            self.history.change(|db| event.write(db, false)).unwrap();
        }
    }

    /// All files by their places, unpacked.
    fn files(&self) -> BTreeMap<String, String> {
        fn walk(folder: &Path, root: &Path, found: &mut BTreeMap<String, String>) {
            for entry in std::fs::read_dir(folder).into_iter().flatten() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    walk(&path, root, found);
                    continue;
                }
                let bytes = std::fs::read(&path).unwrap();
                let mut text = String::new();
                match path.extension().and_then(|extension| extension.to_str()) {
                    Some("gz") => GzDecoder::new(&*bytes).read_to_string(&mut text).unwrap(),
                    _ => bytes.as_slice().read_to_string(&mut text).unwrap(),
                };
                let name = path.strip_prefix(root).unwrap().to_str().unwrap().to_owned();
                found.insert(name, text);
            }
        }
        let mut found = BTreeMap::new();
        let root = self.folder.path().join("trail");
        walk(&root, &root, &mut found);
        found
    }

    fn delivered(&self) -> Vec<u64> {
        let files = self.files();
        let logs = files.iter().filter(|(name, _)| name.contains("/CloudTrail/"));
        let mut numbers: Vec<u64> = logs
            .flat_map(|(_, text)| {
                let file: Value = serde_json::from_str(text).unwrap();
                let records = file["Records"].as_array().unwrap().clone();
                records.into_iter().map(|record| record["eventID"].as_u64().unwrap())
            })
            .collect();
        numbers.sort_unstable();
        numbers
    }
}

#[test]
fn each_event_is_in_one_file_also_where_the_folder_was_not_there() {
    let world = World::new();
    world.happens(0..3);
    let trail = world.folder.path().join("trail");
    std::fs::write(&trail, "in the way").unwrap();
    assert!(world.delivery.deliver(ACCOUNT, NOON).is_err());
    std::fs::remove_file(&trail).unwrap();
    world.happens(3..5);
    world.delivery.deliver(ACCOUNT, NOON).unwrap();
    world.delivery.deliver(ACCOUNT, NOON).unwrap();
    assert_eq!(world.delivered(), [0, 1, 2, 3, 4]);
    let (name, _) = world.files().pop_first().unwrap();
    let place = "AWSLogs/111122223333/CloudTrail/sr-central-1/2026/11/24/";
    let file = "111122223333_CloudTrail_sr-central-1_20261124T1200Z_";
    assert!(name.starts_with(&format!("{place}{file}")), "{name}");
}

#[test]
fn digests_name_every_file_and_one_another() {
    let world = World::new();
    world.delivery.sign(ACCOUNT, NOON, false).unwrap();
    assert!(world.files().is_empty(), "nothing has happened yet");
    world.happens(0..1);
    world.delivery.deliver(ACCOUNT, NOON).unwrap();
    world.delivery.sign(ACCOUNT, NOON, false).unwrap();
    world.happens(1..2);
    world.delivery.deliver(ACCOUNT, NOON + 300).unwrap();
    world.delivery.sign(ACCOUNT, NOON + 300, false).unwrap();
    world.delivery.sign(ACCOUNT, NOON + 300, true).unwrap();
    world.delivery.sign(ACCOUNT, NOON + 300, true).unwrap();
    // An hour in which nothing has happened is signed too.
    world.delivery.sign(ACCOUNT, NOON + 300 + HOUR_S, false).unwrap();
    let files = world.files();
    let key = world.delivery.key().unwrap();
    let verifier = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key.public().to_vec());
    let (mut previous, mut named) = (Value::Null, 0);
    let is_digest = |name: &str| name.contains("CloudTrail-Digest") && name.ends_with(".gz");
    let digests: Vec<_> = files.iter().filter(|(name, _)| is_digest(name)).collect();
    assert_eq!(digests.len(), 3);
    for (name, text) in digests {
        let signature = &files[&format!("{name}.signature")];
        let file: Value = serde_json::from_str(text).unwrap();
        assert_eq!(file["digestS3Object"], name.as_str());
        assert_eq!(file["previousDigestSignature"], previous);
        for log in file["logFiles"].as_array().unwrap() {
            let content = &files[log["s3Object"].as_str().unwrap()];
            assert_eq!(log["hashValue"], sha256_hex(content.as_bytes()));
            named += 1;
        }
        let end = file["digestEndTime"].as_str().unwrap();
        let before = previous.as_str().unwrap_or("null");
        let signed = format!("{end}\n{BUCKET}/{name}\n{}\n{before}", sha256_hex(text.as_bytes()));
        let bytes: Vec<u8> = (0..signature.len() / 2)
            .map(|at| u8::from_str_radix(&signature[2 * at..2 * at + 2], 16).unwrap())
            .collect();
        verifier.verify(signed.as_bytes(), &bytes).unwrap();
        previous = signature.as_str().into();
    }
    assert_eq!(named, 2);
}

#[test]
fn days_that_are_long_over_are_removed_and_nothing_else() {
    let world = World::new();
    for (number, days) in [0, 20, 40].into_iter().enumerate() {
        world.happens(number as u64..number as u64 + 1);
        world.delivery.deliver(ACCOUNT, NOON + days * DAY_SECONDS).unwrap();
    }
    let notes =
        world.folder.path().join("trail/AWSLogs/111122223333/CloudTrail/sr-central-1/notes");
    std::fs::create_dir(&notes).unwrap();
    world.delivery.forget(ACCOUNT, NOON + 10 * DAY_SECONDS).unwrap();
    assert_eq!(world.delivered(), [1, 2]);
    assert!(notes.exists());
    world.delivery.forget(ACCOUNT, NOON + 60 * DAY_SECONDS).unwrap();
    assert_eq!(world.delivered(), [0_u64; 0]);
}
