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
    let configs = region.configs_for_counting_logins();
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
        let guess = || single(&region, &wrong, "key list").env("STRONGROOM_CONFIG", &configs[0]);
        let refusals = [(); 4].map(|()| refusal(&guess().output()));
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

    let rotations = region.audited_changes("rotate-password");
    let [first, .., last] = &rotations[..] else { panic!("{rotations:?}") };
    assert_eq!(first["keep_previous_seconds"], 3600);
    let grace_period = first["index"].as_u64()..last["index"].as_u64();
    let logins = region.audited_changes("open-login");
    for login in &logins {
        let is_previous =
            login["target_user"] == old.name && grace_period.contains(&login["index"].as_u64());
        assert_eq!(login["previous_password"] == true, is_previous, "{login}");
    }
    // Six replicas and the refused rotation. An election makes a client log in again.
    let count = logins.iter().filter(|login| login["previous_password"] == true).count();
    assert!(count >= 7, "{logins:?}");
}
