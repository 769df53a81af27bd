//! A cluster's networks and HSM type.

use super::*;

#[test]
fn an_hsm_of_a_dual_stack_cluster_has_two_addresses() {
    let world = World::new();
    let out = world.ok(
        "CreateCluster",
        r#"{"HsmType":"hsm2m.medium","SubnetIds":["subnet-0a1b2c3d4e5f60701"],"NetworkType":"DUALSTACK"}"#,
    );
    assert_eq!(text(&out, &["Cluster", "NetworkType"]), "DUALSTACK");
    let cluster = text(&out, &["Cluster", "ClusterId"]);
    world.work.finish();
    world.hsm(&cluster);
    let hsm = &world.hsms(&cluster)[0];
    assert_eq!(text(hsm, &["EniIp"]), "127.0.1.5");
    assert_eq!(text(hsm, &["EniIpV6"]), "fd00::1:0:0:7f00:105");
}

#[test]
fn the_hsm_type_changes_and_can_be_had_back_for_a_day() {
    let world = World::new();
    let (cluster, _) = world.active();
    let change = |to: &str| format!(r#"{{"ClusterId":"{cluster}","HsmType":"{to}"}}"#);
    // A type of another mode.
    assert_eq!(world.fails("ModifyCluster", &change("hsm2f.medium")), ErrorCode::InvalidRequest);
    let out = world.ok("ModifyCluster", &change("hsm2m.large"));
    assert_eq!(text(&out, &["Cluster", "State"]), "MODIFY_IN_PROGRESS");
    assert_eq!(world.fails("ModifyCluster", &change("hsm2m.large")), ErrorCode::InvalidRequest);
    world.work.finish();
    let expires =
        |world: &World| member(&world.describe(&cluster), &["HsmTypeRollbackExpiration"]).cloned();
    assert_eq!(text(&world.describe(&cluster), &["HsmType"]), "hsm2m.large");
    assert_eq!(world.state_of(&cluster), "ACTIVE");
    assert_eq!(expires(&world), Some(Document::Time(clock() + 24 * 3600 * 1000)));
    let out = world.ok("ModifyCluster", &change("hsm2m.medium"));
    assert_eq!(text(&out, &["Cluster", "State"]), "ROLLBACK_IN_PROGRESS");
    world.work.finish();
    assert_eq!(expires(&world), None);
    let limits = [format!("limit {cluster} to 0 keys"), format!("limit {cluster} to 16666 keys")];
    assert!(world.fake.done.lock().unwrap().ends_with(&limits));
    world.ok("ModifyCluster", &change("hsm2m.large"));
    world.work.finish();
    passes(24 * 3600 * 1000);
    world.work.watch();
    assert_eq!(expires(&world), None);
}
