//! Locations and directories; the tests of `s3` have the buckets.

use std::os::unix::fs::PermissionsExt as _;

use super::*;

#[test]
fn any_url_is_a_bucket_and_only_an_s3_url_opens() {
    assert!(StorageLocation::from("s3://backups/hsm").is_bucket());
    assert!(!StorageLocation::from("s3:/backups").is_bucket());
    for url in ["s4://backups", "s3://", "s3:///backups"] {
        let error = Storage::open(&url.into()).map(drop).unwrap_err();
        assert!(error.to_string().contains("expected s3://NAME/PREFIX"), "{error}");
    }
}

#[test]
fn a_joined_location_has_one_slash() {
    for (base, joined) in [
        ("s3://backups", "s3://backups/a/b"),
        ("s3://backups/hsm//", "s3://backups/hsm/a/b"),
        ("/srv/backups//", "/srv/backups/a/b"),
        ("./backups", "./backups/a/b"),
        ("/", "/a/b"),
    ] {
        assert_eq!(StorageLocation::from(base).join("a/b").to_string(), joined);
    }
}

#[test]
fn only_a_directory_is_made_absolute() {
    let bucket = StorageLocation::from("s3://backups");
    assert_eq!(bucket.absolute().unwrap(), bucket);
    assert_eq!(
        StorageLocation::from("backups").absolute().unwrap(),
        StorageLocation::Directory(std::env::current_dir().unwrap().join("backups"))
    );
}

#[test]
fn a_directory_stores_lists_fetches_and_deletes() {
    let dir = tempfile::tempdir().unwrap();
    let [root, file, copy] = ["root", "file", "copy"].map(|name| dir.path().join(name));
    let storage = Storage::open(&StorageLocation::Directory(root.clone())).unwrap();
    assert!(storage.list("a").unwrap().is_empty());
    assert!(!root.exists());
    for content in ["old", "sealed"] {
        fs::write(&file, content).unwrap();
        storage.put("a/one", &file).unwrap();
    }
    assert_eq!(storage.list("a").unwrap(), [("one".to_owned(), 6)]);
    storage.get("a/one", &copy).unwrap();
    assert_eq!(fs::read(&copy).unwrap(), b"sealed");
    for _ in 0..2 {
        storage.remove("a/one").unwrap();
    }
    assert_eq!(storage.get("a/one", &copy).unwrap_err().kind(), ErrorKind::NotFound);
}

#[test]
fn a_failed_write_leaves_no_partial_file() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Storage::open(&StorageLocation::Directory(dir.path().into())).unwrap();
    fs::create_dir(dir.path().join("one")).unwrap();
    storage.write("one", b"x").unwrap_err();
    assert_eq!(dir.path().read_dir().unwrap().count(), 1);
}

#[test]
fn a_private_directory_and_its_files_are_closed_to_others() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("root");
    let storage = Storage::Directory { path: root.clone(), mode: 0o700 };
    storage.write("a/one", b"old").unwrap();
    fs::write(root.join("a/one.partial"), "left by a crash").unwrap();
    storage.write("a/one", b"new").unwrap();
    storage.put("a/two", &root.join("a/one")).unwrap();
    assert_eq!(fs::read(root.join("a/two")).unwrap(), b"new");
    let mode = |name: &str| root.join(name).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(["", "a", "a/one", "a/two"].map(mode), [0o700, 0o700, 0o600, 0o600]);
}
