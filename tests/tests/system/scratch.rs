//! A test's cleanup removes its own files, and nobody else's.

use std::fs;

use strongroom_tests::{MountNamespace, Scratch, program};

#[test]
fn cleanup_removes_the_tree_and_follows_no_link() {
    let (outside, scratch) = (Scratch::new("outside"), Scratch::new("cleanup"));
    let precious = outside.write("precious", "");
    fs::create_dir_all(scratch.file("a/b")).expect("folders");
    scratch.write("a/b/file", "");
    std::os::unix::fs::symlink(outside.path(), scratch.file("a/link")).expect("a link");
    let path = scratch.path().to_owned();
    drop(scratch);
    assert!(!path.exists() && precious.exists());
}

#[test]
#[ignore = "needs root to mount: cargo xtask test --system"]
fn cleanup_stops_at_a_mount_point() {
    let _mounts = MountNamespace::enter();
    let (outside, scratch) = (Scratch::new("outside"), Scratch::new("cleanup"));
    let (precious, own) = (outside.write("precious", ""), scratch.write("own", ""));
    let (path, mount_point) = (scratch.path().to_owned(), scratch.file("dev"));
    fs::create_dir(&mount_point).expect("a folder");
    program("mount").arg("--bind").arg(outside.path()).arg(&mount_point).ok();
    drop(scratch);
    let survived = precious.exists();
    program("umount").arg(&mount_point).ok();
    fs::remove_dir_all(path).expect("what cleanup had to leave");
    assert!(survived && !own.exists());
}
