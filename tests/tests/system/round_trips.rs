//! How many round trips the module needs. On a real network they decide its speed.

use std::time::Duration;

use cryptoki_sys::{CKM_ECDSA, CKO_PRIVATE_KEY};
use strongroom_tests::{CountingRelay, Region, logged_in};

#[test]
fn each_call_takes_one_round_trip() {
    let region = Region::up("round-trips");
    let (config, pin) = (region.scratch.file("relayed.json"), region.variable("CLOUDHSM_PIN"));
    let relay = CountingRelay::start(
        region.variable("STRONGROOM_CONFIG").as_ref(),
        &config,
        Duration::ZERO,
    );
    let module = logged_in(&config, pin);
    module.p256_pair(module.session().unwrap(), Some("key")).unwrap();
    // A slow answer makes the client send a ping, so the least count is what a call needs.
    let mut least = [u32::MAX; 6];
    for _ in 0..20 {
        module.finalize().unwrap();
        // The HSM's answer to the end of the connection must pass first.
        std::thread::sleep(Duration::from_millis(20));
        let (_, start) = relay.count(|| module.initialize().unwrap());
        let (_, info) = relay.count(|| module.token_info().unwrap());
        let session = module.session().unwrap();
        let (_, login) = relay.count(|| module.login(session, pin).unwrap());
        let (keys, search) = relay.count(|| module.find(session, CKO_PRIVATE_KEY, "key").unwrap());
        let sign = || {
            relay
                .count(|| module.sign(session, CKM_ECDSA, keys[0], &[7; 32], &mut [0; 64]).unwrap())
                .1
        };
        let counts = [start, info, login, search, sign(), sign()];
        least = std::array::from_fn(|step| least[step].min(counts[step]));
    }
    // The start has TCP, TLS and Hello. The first signature also asks for the mechanisms and the key's attributes.
    assert_eq!(least, [3, 1, 1, 1, 3, 1]);
    module.finalize().unwrap();
}
