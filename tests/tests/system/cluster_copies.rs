//! An HSM's folder that is put back from a copy: nothing that was acknowledged is lost by it in silence.

use std::fs;
use std::path::Path;

use strongroom_tests::{Region, command_line, program, spawn};

#[test]
fn a_folder_that_is_put_back_costs_no_key_while_the_newer_hsm_is_away() {
    let region = Region::cluster("copies", 3);
    region.wait_until_equal();
    let commands = [0, 1].map(|hsm| command_line(region.process_of(hsm)));
    let folders = [0, 1].map(|hsm| region.folder_of(hsm));
    region.strongroom("down").ok();
    let copy = region.scratch.file("copy");
    program("cp").arg("-a").arg(&folders[1]).arg(&copy).ok();

    // The third sleeps while the first two make keys.
    let mut running = commands.map(|command| spawn(&command));
    region.wait_until("one of two leads", |hsms| {
        hsms.iter().any(|hsm| hsm["role"] == "leader" && hsm["condition"] == "serving")
    });
    for label in ["one", "two", "three"] {
        region.pkcs11_tool().args(["--keygen", "--key-type", "AES:32", "--label", label]).ok();
    }
    let keys = objects(&region);
    region.strongroom("down").ok();
    for process in &mut running {
        let _ = process.wait();
    }

    // The second's folder is put back, and the first can't start.
    fs::remove_dir_all(&folders[1]).expect("its folder");
    fs::rename(&copy, &folders[1]).expect("put back");
    let aside = region.scratch.file("aside");
    fs::rename(&folders[0], &aside).expect("moved");
    fs::write(&folders[0], "no folder").expect("written");
    let refused = region.strongroom("up").fails();
    assert!(refused.contains("older copy") && refused.contains("--accept-loss"), "{refused}");
    let said = region.strongroom("status").output();
    let said = String::from_utf8_lossy(&said.stdout).into_owned();
    assert!(said.contains("votes for nobody"), "{said}");

    bring_back(&folders[0], &aside);
    assert!(region.start().contains("Verified OK"));
    region.wait_until_equal();
    assert_eq!(objects(&region), keys);

    // The same, and somebody accepts the loss; then the first is back with what the others lack.
    let told = accepted_loss(&region, &folders, &aside);
    assert!(told.contains("accepted: ") && told.contains("lacks at least"), "{told}");
    bring_back(&folders[0], &aside);
    let ahead = region.strongroom("up").fails();
    assert!(ahead.contains("the cluster lacks") && ahead.contains("--survivors"), "{ahead}");
    let first = region.id_of(0);
    region
        .strongroom("recover")
        .args(["--survivors", &first, "--sign-with"])
        .arg(region.dir().join("customerCA.key"))
        .ok();
    region.start();
    region.wait_until_equal();
    assert!(objects(&region).contains("precious"));
}

/// Makes a key that the first HSM alone keeps, and has the others go on without it.
fn accepted_loss(region: &Region, folders: &[std::path::PathBuf; 2], aside: &Path) -> String {
    let commands = [0, 1].map(|hsm| command_line(region.process_of(hsm)));
    region.strongroom("down").ok();
    let copy = region.scratch.file("copy");
    program("cp").arg("-a").arg(&folders[1]).arg(&copy).ok();
    let mut running = commands.map(|command| spawn(&command));
    region.wait_until("one of two leads", |hsms| {
        hsms.iter().any(|hsm| hsm["role"] == "leader" && hsm["condition"] == "serving")
    });
    region.pkcs11_tool().args(["--keygen", "--key-type", "AES:32", "--label", "precious"]).ok();
    region.strongroom("down").ok();
    for process in &mut running {
        let _ = process.wait();
    }
    fs::remove_dir_all(&folders[1]).expect("its folder");
    fs::rename(&copy, &folders[1]).expect("put back");
    fs::rename(&folders[0], aside).expect("moved");
    fs::write(&folders[0], "no folder").expect("written");
    // One HSM of three does not start, and that is an error too.
    let output = region.strongroom("up").arg("--accept-loss").output();
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn bring_back(folder: &Path, aside: &Path) {
    fs::remove_file(folder).expect("the file in its place");
    fs::rename(aside, folder).expect("back");
}

fn objects(region: &Region) -> String {
    region.pkcs11_tool().arg("--list-objects").text()
}
