//! A password is rotated on three HSMs while a program signs, and old replicas start.

use cryptoki_sys::CKR_PIN_INCORRECT;
use serde_json::Value;
use strongroom_tests::{Load, Region, code, logged_in};

use super::listed;
use crate::cli::calling::{User, data, refusal, single};

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn password_rotates_under_load_and_old_replicas_lock_nobody() {
    let region = Region::cluster("password-rotation", 3);
    let old = User::crypto_user(&region);
    let [new, wrong] = ["second-password", "wrong-password"]
        .map(|password| User::new(&old.name, old.role, password));
    let rotate = |by: &User, keep: &str| {
        let command = format!(
            "user change-password --username {} --role crypto-user --password {} --keep-previous {keep}",
            new.name, new.password
        );
        single(&region, by, &command).output()
    };
    // Two on each HSM, all at once.
    let configs = [0, 1, 2].map(|hsm| {
        let config = std::fs::read(region.config_beginning_at(hsm)).expect("a file");
        region.scratch.write(&format!("hsm-{hsm}.json"), config)
    });
    let start_old_replicas = || {
        std::thread::scope(|scope| {
            let replicas = configs.iter().chain(&configs).map(|config| {
                let replica = single(&region, &old, "key list --max-items 1")
                    .env("STRONGROOM_CONFIG", config);
                scope.spawn(|| replica.output())
            });
            let replicas: Vec<_> = replicas.collect();
            replicas
                .into_iter()
                .map(|replica| replica.join().expect("a thread"))
                .collect::<Vec<_>>()
        })
    };

    let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
    let report = Load::on(&module).run(|load| {
        data(&rotate(&old, "1h"));
        load.everybody_goes_on();
        assert!(listed(&region, &old.name)["previous-password-valid-until"].is_string());
        // One attempt is left, so the replicas compete for it.
        let refusals = [(); 4].map(|()| refusal(&single(&region, &wrong, "key list").output()));
        for output in start_old_replicas() {
            data(&output);
        }
        assert!(refusal(&rotate(&old, "2h")).contains("previous password"));

        data(&rotate(&User::admin(&region), "none"));
        load.everybody_goes_on();
        assert_eq!(listed(&region, &old.name)["previous-password-valid-until"], Value::Null);
        for output in start_old_replicas() {
            assert_eq!(refusal(&output), refusals[0]);
        }
    });
    report.assert_nobody_noticed();
    let session = module.session().expect("C_OpenSession");
    module.logout(session).expect("C_Logout");
    let log_in = |user: &User| module.login(session, &format!("{}:{}", user.name, user.password));
    assert_eq!(code(&log_in(&old)), CKR_PIN_INCORRECT);
    log_in(&new).expect("C_Login");
    module.finalize().expect("C_Finalize");

    let query = |command| serde_json::Value::from(region.audited_changes(command)).to_string();
    assert!(query("rotate-password").contains(r#""keep_previous_seconds":3600"#));
    assert_eq!(query("open-login").matches(r#""previous_password":true"#).count(), 7);
}
