//! BIP-32, SLIP-10, BIP-340 and BIP-341 through the module. `clients/wallets/vectors.json` names its sources.

use cryptoki_sys::*;
use serde_json::Value;
use strongroom_tests::{
    CKM_STRONGROOM_SCHNORR, Called, HARDENED, Module, Region, SECP256K1, Token, attribute, bytes,
    code, compile, kill_hard, logged_in, manual_blocks, on_every_token, plain, with_parameter,
};

use crate::abi::hex;

const CKA_BIP32_CHAIN_CODE: CK_ATTRIBUTE_TYPE = 0x8000_1100;
const CKA_STRONGROOM_XPUB: CK_ATTRIBUTE_TYPE = 0xD352_0004;
/// As Luna names it.
const ED25519: &[u8] = b"\x06\x09\x2b\x06\x01\x04\x01\xda\x47\x0f\x01";

struct Wallet {
    module: Module,
    session: CK_SESSION_HANDLE,
}

impl Wallet {
    fn on(region: &Region) -> Self {
        let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
        Self { session: module.session().unwrap(), module }
    }

    fn create(
        &self,
        class: CK_OBJECT_CLASS,
        key_type: CK_KEY_TYPE,
        more: &[CK_ATTRIBUTE],
    ) -> Called<CK_OBJECT_HANDLE> {
        self.module.create(
            self.session,
            &[&[attribute(CKA_CLASS, &class), attribute(CKA_KEY_TYPE, &key_type)], more].concat(),
        )
    }

    /// The pair at a vector's path. Each step is a call of its own.
    fn derive(&self, vector: &Value, curve: &[u8]) -> [CK_OBJECT_HANDLE; 2] {
        let derives = attribute(CKA_DERIVE, &CK_TRUE);
        let seed = self
            .create(
                CKO_SECRET_KEY,
                CKK_GENERIC_SECRET,
                &[bytes(CKA_VALUE, &field(vector, "seed")), derives],
            )
            .unwrap();
        let public = [derives, bytes(CKA_EC_PARAMS, curve)];
        let private = [derives, attribute(CKA_SIGN, &CK_TRUE)];
        let master = self.module.derive_pair(self.session, seed, &[], [&public, &private]).unwrap();
        steps(vector).into_iter().fold(master, |[_, parent], step| {
            self.module.derive_pair(self.session, parent, &[step], [&public, &private]).unwrap()
        })
    }

    fn value(&self, key: CK_OBJECT_HANDLE, kind: CK_ATTRIBUTE_TYPE) -> Vec<u8> {
        self.module.value(self.session, key, kind).unwrap()
    }

    fn import_xpub(&self, text: &str) -> Called<CK_OBJECT_HANDLE> {
        let usages = [CKA_DERIVE, CKA_VERIFY].map(|usage| attribute(usage, &CK_TRUE));
        self.module.create(
            self.session,
            &[usages[0], usages[1], bytes(CKA_STRONGROOM_XPUB, text.as_bytes())],
        )
    }

    fn x_only_key(&self, x: &[u8]) -> Called<CK_OBJECT_HANDLE> {
        let point = [&[0x04, 33, 2], x].concat();
        self.create(
            CKO_PUBLIC_KEY,
            CKK_EC,
            &[
                bytes(CKA_EC_PARAMS, SECP256K1),
                bytes(CKA_EC_POINT, &point),
                attribute(CKA_VERIFY, &CK_TRUE),
            ],
        )
    }

    fn sign(&self, scalar: &[u8], mechanism: CK_MECHANISM, message: &[u8]) -> Vec<u8> {
        let key = self.create(
            CKO_PRIVATE_KEY,
            CKK_EC,
            &[
                bytes(CKA_EC_PARAMS, SECP256K1),
                bytes(CKA_VALUE, scalar),
                attribute(CKA_SIGN, &CK_TRUE),
            ],
        );
        self.module.sign_by(self.session, mechanism, key.unwrap(), message).unwrap()
    }

    fn verifies(
        &self,
        x: &[u8],
        mechanism: CK_MECHANISM,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        self.x_only_key(x)
            .and_then(|key| self.module.verify_by(self.session, mechanism, key, message, signature))
            .is_ok()
    }
}

fn vectors(name: &str, count: usize) -> Vec<Value> {
    let all: Value =
        serde_json::from_str(include_str!("../../clients/wallets/vectors.json")).unwrap();
    let vectors = all[name].as_array().unwrap().clone();
    assert_eq!(vectors.len(), count);
    vectors
}

fn field(vector: &Value, name: &str) -> Vec<u8> {
    hex(vector[name].as_str().unwrap())
}

fn steps(vector: &Value) -> Vec<CK_ULONG> {
    let step = |text: &str| {
        text.trim_end_matches('\'').parse::<CK_ULONG>().unwrap()
            | if text.ends_with('\'') { HARDENED } else { 0 }
    };
    vector["path"].as_str().unwrap().split('/').skip(1).map(step).collect()
}

#[test]
fn three_hsms_agree_with_the_published_vectors() {
    let region = Region::cluster("wallet-vectors", 3);
    let wallet = Wallet::on(&region);
    bip32(&wallet);
    slip10(&wallet);
    bip340(&wallet);
    bip341(&wallet);
}

fn bip32(wallet: &Wallet) {
    let Wallet { module, session } = wallet;
    let mut parent = 0;
    for vector in vectors("bip32", 17) {
        let xpub = vector["xpub"].as_str().unwrap();
        let [public, private] = wallet.derive(&vector, SECP256K1);
        assert_eq!(wallet.value(public, CKA_STRONGROOM_XPUB), xpub.as_bytes(), "{vector}");
        // The private key can't be read, so its signature shows that it is the vector's.
        let signature = module.sign_by(*session, plain(CKM_ECDSA), private, &[7; 32]).unwrap();
        let imported = wallet.import_xpub(xpub).unwrap();
        module.verify(*session, CKM_ECDSA, imported, &[7; 32], &signature).unwrap();
        if let Some(step) = steps(&vector).pop().filter(|step| *step < HARDENED) {
            let [child, none] = module.derive_pair(*session, parent, &[step], [&[], &[]]).unwrap();
            assert_eq!(
                (wallet.value(child, CKA_STRONGROOM_XPUB), none),
                (xpub.into(), CK_INVALID_HANDLE)
            );
        }
        parent = imported;
    }
    for text in vectors("bip32_invalid", 16) {
        assert_eq!(
            code(&wallet.import_xpub(text.as_str().unwrap())),
            CKR_ATTRIBUTE_VALUE_INVALID,
            "{text}"
        );
    }
}

fn slip10(wallet: &Wallet) {
    for vector in vectors("slip10", 12) {
        let [public, private] = wallet.derive(&vector, ED25519);
        assert!(
            wallet.value(public, CKA_EC_POINT).ends_with(&field(&vector, "public")),
            "{vector}"
        );
        assert_eq!(wallet.value(public, CKA_BIP32_CHAIN_CODE), field(&vector, "chain_code"));
        let theirs =
            aws_lc_rs::signature::Ed25519KeyPair::from_seed_unchecked(&field(&vector, "private"))
                .unwrap();
        let signature =
            wallet.module.sign_by(wallet.session, plain(CKM_EDDSA), private, b"data").unwrap();
        assert_eq!(signature, theirs.sign(b"data").as_ref());
    }
}

/// The HSM draws the auxiliary bytes, so its signatures are verified, not compared.
fn bip340(wallet: &Wallet) {
    let schnorr = plain(CKM_STRONGROOM_SCHNORR);
    for vector in vectors("bip340", 19) {
        let [private, public, message, signature] =
            ["private", "public", "message", "signature"].map(|name| field(&vector, name));
        assert_eq!(
            wallet.verifies(&public, schnorr, &message, &signature),
            vector["valid"],
            "{vector}"
        );
        if !private.is_empty() {
            assert!(
                wallet.verifies(
                    &public,
                    schnorr,
                    &message,
                    &wallet.sign(&private, schnorr, &message)
                ),
                "{vector}"
            );
        }
    }
}

fn bip341(wallet: &Wallet) {
    for vector in vectors("bip341", 7) {
        let [private, internal, root, output, message, signature] =
            ["private", "internal", "merkle_root", "output", "message", "signature"]
                .map(|name| field(&vector, name));
        let mut parameter = [root.as_ptr().expose_provenance(), root.len()];
        let taproot = with_parameter(CKM_STRONGROOM_SCHNORR, &mut parameter);
        assert!(wallet.verifies(&internal, taproot, &message, &signature), "{vector}");
        let ours = wallet.sign(&private, taproot, &message);
        assert!(
            wallet.verifies(&output, plain(CKM_STRONGROOM_SCHNORR), &message, &ours),
            "{vector}"
        );
        assert!(!wallet.verifies(&internal, plain(CKM_STRONGROOM_SCHNORR), &message, &ours));
    }
}

#[test]
fn threads_derive_and_sign_with_low_s_while_the_leader_is_killed() {
    let region = Region::cluster("wallet-kill", 3);
    let Wallet { module, session } = &Wallet::on(&region);
    let master = module.master_key(*session).unwrap();
    let victim = region.process_of(region.leader());
    std::thread::scope(|scope| {
        for thread in 0..8 {
            scope.spawn(move || {
                let session = module.session().unwrap();
                for index in 0..40 {
                    let token =
                        attribute(CKA_TOKEN, if index % 4 == 0 { &CK_TRUE } else { &CK_FALSE });
                    let [public, private] =
                        [CKA_VERIFY, CKA_SIGN].map(|usage| [attribute(usage, &CK_TRUE), token]);
                    let [public, private] = module
                        .derive_pair(session, master, &[thread, index], [&public, &private])
                        .unwrap();
                    if (thread, index) == (0, 10) {
                        kill_hard(victim);
                    }
                    let signature =
                        module.sign_by(session, plain(CKM_ECDSA), private, &[7; 32]).unwrap();
                    module.verify(session, CKM_ECDSA, public, &[7; 32], &signature).unwrap();
                    assert!(signature[32] < 0x80, "S is in the upper half");
                }
            });
        }
    });
    let stored =
        [attribute(CKA_TOKEN, &CK_TRUE), attribute(CKA_KEY_TYPE, &(CKK_VENDOR_DEFINED | 0x14))];
    assert_eq!(module.find_all(*session, &stored).unwrap().len(), 8 * 10 * 2);
}

#[test]
fn the_command_line_signs_and_verifies_under_a_tweak() {
    let region = Region::up("wallet-cli");
    region.key_file("key", "ec --curve secp256k1");
    let cli = |line: String| region.program("cloudhsm-cli").args(line.split(' '));
    let tweak = format!("--taproot --merkle-root {}", "ab".repeat(32));
    let key = "--data AAAA --key-filter attr.label=key attr.class";
    let signed: Value =
        serde_json::from_slice(&cli(format!("crypto sign schnorr {tweak} {key}=private-key")).ok())
            .unwrap();
    let verify = format!(
        "crypto verify schnorr --signature {} {key}=public-key",
        signed["data"]["signature"].as_str().unwrap()
    );
    cli(format!("{verify} {tweak}")).ok();
    cli(format!("{verify} --taproot")).fails();
    assert!(cli(format!("{verify} --taproot --merkle-root ab")).fails().contains("32 bytes"));
}

on_every_token!(the_manuals_c_code_signs_and_errors_are_lunas);

fn the_manuals_c_code_signs_and_errors_are_lunas(token: &dyn Token) {
    token.scratch().write("manual.h", manual_blocks("use/wallets.md", "c").concat());
    let program = compile("wallets", token.scratch());
    token.program(program.to_str().unwrap()).env("CLOUDHSM_PIN", token.pin()).ok();
}
