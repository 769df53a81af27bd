//! Google's Wycheproof vectors through the C ABI: every file whose algorithm is offered, on a token of
//! personality `token` with its own HSM.
//!
//! A vector is decided when the module gave a verdict and the verdict was the vector's; each that was not decided is
//! counted under the reason why. This test compares the counts with `docs/assurance.md`; `STRONGROOM_BLESS=1` rewrites
//! them.

use cryptoki_sys::*;
use strongroom_tests::{
    Called, LocalToken, Module, Region, USER_PIN, attribute, bytes, logged_in, release,
};

use counts::Row;

mod asymmetric;
pub(crate) mod counts;
mod derivation;
mod symmetric;

/// The files, by module. Neighbours with the same name share a row.
const FILES: &[&[File]] = &[symmetric::FILES, derivation::FILES, asymmetric::FILES];

/// A file's name and its test function.
type File = (&'static str, fn(&Caller<'_>) -> Row);

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn no_vector_of_an_offered_algorithm_gets_a_wrong_answer() {
    let token = LocalToken::initialised("wycheproof");
    // SAFETY: this binary has one test and no other thread yet.
    unsafe {
        std::env::set_var("STRONGROOM_DIR", token.dir());
        std::env::set_var("STRONGROOM_PERSONALITY", "token");
        std::env::remove_var("STRONGROOM_CONFIG");
    }
    let module = Module::open(&release().join("libstrongroom_pkcs11.so")).expect("a module");
    let session = module.session().expect("a session");
    module.login(session, USER_PIN).expect("a login");
    // Two at a time, so that client and HSM have something to do while the other works.
    let files: Vec<_> = FILES.iter().copied().flatten().collect();
    let (left, right) = files.split_at(files.len() / 2);
    let run = |files: &[&File]| -> Vec<(&'static str, Row)> {
        let caller = Caller { module: &module, session: module.session().expect("a session") };
        files.iter().map(|(name, run)| (*name, run(&caller))).collect()
    };
    let rows = std::thread::scope(|scope| {
        let other = scope.spawn(|| run(right));
        let mut rows = run(left);
        rows.extend(other.join().expect("the other half"));
        rows
    });
    counts::compare("wycheproof", &rows);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn no_vector_of_a_brainpool_curve_gets_a_wrong_answer_from_three_hsms() {
    let region = Region::cluster("brainpool", 3);
    let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
    let [ecdsa, ecdh] = asymmetric::brainpool(&Caller {
        module: &module,
        session: module.session().expect("a session"),
    });
    counts::compare("brainpool", &[("ecdsa_brainpool*", ecdsa), ("ecdh_brainpool*", ecdh)]);
}

/// The module, and a session that is logged in.
struct Caller<'a> {
    module: &'a Module,
    session: CK_SESSION_HANDLE,
}

impl Caller<'_> {
    /// Imports a session key that may do everything.
    fn secret(&self, key_type: CK_KEY_TYPE, value: &[u8]) -> Called<CK_OBJECT_HANDLE> {
        self.module.create(
            self.session,
            &[
                attribute(CKA_CLASS, &CKO_SECRET_KEY),
                attribute(CKA_KEY_TYPE, &key_type),
                attribute(CKA_EXTRACTABLE, &CK_TRUE),
                attribute(CKA_DERIVE, &CK_TRUE),
                bytes(CKA_VALUE, value),
            ],
        )
    }

    /// Destroys a key of this run.
    fn destroy(&self, key: CK_OBJECT_HANDLE) {
        self.module.destroy(self.session, key).expect("destroyed");
    }
}
