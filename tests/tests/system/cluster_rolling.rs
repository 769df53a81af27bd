//! A rolling restart: each HSM stops cleanly and starts again, under load; by hand, and as an upgrade does.

use strongroom_tests::{Load, Region, logged_in, stop};

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn nobody_notices_a_rolling_restart() {
    let region = Region::cluster("rolling", 3);
    let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
    let report = Load::on(&module).run(|load| {
        for round in 0..2 {
            for hsm in 0..3 {
                stop(region.process_of(hsm));
                load.everybody_goes_on();
                region.start();
                if round == 0 {
                    region.wait_until_equal();
                }
            }
        }
        let control = region.dir().join("control/pid");
        let control = || std::fs::read_to_string(&control).expect("a control plane").parse();
        let hsms = || [0, 1, 2].map(|hsm| region.process_of(hsm));
        let processes = || [control().expect("its number")].into_iter().chain(hsms());
        let before: Vec<u32> = processes().collect();
        region.strongroom("upgrade").arg("--raise").ok();
        assert!(processes().all(|process| !before.contains(&process)));
        load.everybody_goes_on();
    });
    report.assert_nobody_noticed();
    region.wait_until_equal();
    module.finalize().expect("C_Finalize");
}
