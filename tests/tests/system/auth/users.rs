//! Users while HSMs die, and under a storm of guesses.

use serde_json::Value;
use strongroom_tests::{Network, Region, kill_hard, message};

use super::Interactive;
use crate::cli::calling::{User, anonymous, data, refusal, single};

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn no_user_is_inconsistent_whatever_dies_while_users_change() {
    let region = Region::cluster("user-kills", 3);
    let admin = User::admin(&region);
    let patient = region.patient_config();
    for round in 0..4 {
        let victim = if round % 2 == 0 { region.leader() } else { round % 3 };
        std::thread::scope(|scope| {
            let changes = scope.spawn(|| {
                for number in 0..6 {
                    let user = format!("--username user_{round}_{number} --role crypto-user");
                    let mut commands = vec![
                        format!("user create {user} --password first-password"),
                        format!("user change-password {user} --password second-password"),
                    ];
                    if number % 2 == 0 {
                        commands.push(format!("user delete {user}"));
                    }
                    for command in commands {
                        let run = single(&region, &admin, &command);
                        data(&run.env("STRONGROOM_CONFIG", &patient).output());
                    }
                }
            });
            kill_hard(region.process_of(victim));
            changes.join().expect("no change fails");
        });
        region.start();
        region.wait_until_equal();
        // Each HSM lists the same, and no user as inconsistent.
        let lists: Vec<Value> = (0..3)
            .map(|hsm| {
                let config = region.config_beginning_at(hsm);
                let list = anonymous(&region, "user list").env("STRONGROOM_CONFIG", config);
                data(&list.output())
            })
            .collect();
        assert!(lists.iter().all(|list| *list == lists[0]), "{lists:#?}");
        assert!(!lists[0].to_string().contains("inconsistent"));
        let users = lists[0]["users"].as_array().expect("users");
        let named = |name: &str| users.iter().any(|user| user["username"] == name);
        for number in 0..6 {
            assert_eq!(named(&format!("user_{round}_{number}")), number % 2 == 1);
        }
    }
}

#[test]
#[ignore = "needs root for a network namespace: cargo xtask test --system"]
fn no_user_is_inconsistent_when_hsms_are_cut_off_while_users_change() {
    // This comes first, so that everything that this thread starts is in the namespace.
    let network = Network::of_its_own();
    let region = Region::cluster("user-cuts", 3);
    let admin = User::admin(&region);
    let patient = region.patient_config();
    let mut expected = Vec::new();
    for round in 0..3 {
        let alone = if round == 0 { region.leader() } else { round };
        for other in (0..3).filter(|other| *other != alone) {
            network.cut(&region.address_of(alone), &region.address_of(other));
            network.cut(&region.address_of(other), &region.address_of(alone));
        }
        for number in 0..3 {
            let name = format!("user_{round}_{number}");
            let create = format!(
                "user create --username {name} --role crypto-user --password first-password"
            );
            // A login from a cut-off HSM works only there, and allows no change. The program reports that, and the test
            // retries.
            loop {
                let run = single(&region, &admin, &create).env("STRONGROOM_CONFIG", &patient);
                let output = run.output();
                if output.status.success() {
                    data(&output);
                    break;
                }
                let refused = refusal(&output);
                assert!(refused.contains("the login has ended"), "{refused}");
            }
            expected.push(name);
        }
        network.heal();
        region.wait_until_equal();
        for hsm in 0..3 {
            let config = region.config_beginning_at(hsm);
            let list = anonymous(&region, "user list").env("STRONGROOM_CONFIG", config);
            let list = data(&list.output());
            assert!(!list.to_string().contains("inconsistent"));
            let users = list["users"].as_array().expect("users");
            for name in &expected {
                assert!(users.iter().any(|user| user["username"] == **name), "{name} at {hsm}");
            }
        }
    }
}

#[test]
fn a_thousand_guesses_at_all_hsms_at_once_are_five() {
    const SESSIONS: usize = 6;
    const GUESSES: usize = 168;
    let region = Region::cluster("guesses", 3);
    let right = User::crypto_user(&region);
    let configs = region.configs_for_counting_logins();
    let messages: Vec<String> = std::thread::scope(|scope| {
        let sessions: Vec<_> = (0..SESSIONS)
            .map(|session| {
                let config = &configs[session % 3];
                let name = &right.name;
                let region = &region;
                scope.spawn(move || {
                    let cli = region.program("cloudhsm-cli").env("STRONGROOM_CONFIG", config);
                    let mut cli = Interactive::start(cli);
                    let guess = |number| {
                        format!(
                            "login --username {name} --role crypto-user --password guess-{number}"
                        )
                    };
                    (0..GUESSES).map(|number| cli.refused(&guess(number))).collect::<Vec<_>>()
                })
            })
            .collect();
        sessions.into_iter().flat_map(|session| session.join().expect("no panic")).collect()
    });
    assert!(messages.len() >= 1000);
    let wrong = messages.iter().filter(|output| output.contains(message("WRONG_PASSWORD"))).count();
    let locked = messages.iter().filter(|output| output.contains("locked")).count();
    assert_eq!(wrong, 5, "guesses that were looked at");
    assert_eq!(wrong + locked, messages.len(), "{messages:?}");
    let users = data(&anonymous(&region, "user list").output());
    let user = users["users"].as_array().expect("users").iter();
    let user = user.clone().find(|user| user["username"] == *right.name).expect("the user");
    assert_eq!(user["locked"], "true");
    let admin = User::admin(&region);
    let unlock = format!(
        "user change-password --username {} --role crypto-user --password {}",
        right.name, right.password
    );
    data(&single(&region, &admin, &unlock).output());
    data(&single(&region, &right, "key list").output());
}
