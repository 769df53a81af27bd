//! Stack use of the crypto library as it is shipped. A unit test can't measure it: debug assertions enlarge the frames.

use cryptoki_sys::CKM_SLH_DSA;
use strongroom_crypto::{Params, Scheme, SlhDsaSet, generate_scheme, mechanism, sign, verify};

/// A connection's thread has 512 KiB (`crates/core/hsm/src/server/listener.rs`), of which this leaves a quarter to the callers.
#[test]
fn the_largest_signature_fits_a_connections_stack() {
    let work = || {
        let mechanism = mechanism::find(CKM_SLH_DSA).expect("SLH-DSA");
        for set in [SlhDsaSet::Sha2_256f, SlhDsaSet::Sha2_192f] {
            let key = generate_scheme(Scheme::SlhDsa(set)).expect("a key");
            let public = key.public_key().expect("its public half");
            let signature =
                sign(&key, mechanism, &Params::None, b"message", false).expect("a signature");
            assert_eq!(
                verify(&public, mechanism, &Params::None, b"message", false, &signature),
                Ok(())
            );
        }
    };
    let thread = std::thread::Builder::new().stack_size(384 * 1024).spawn(work);
    thread.expect("a thread").join().expect("no overflow");
}
