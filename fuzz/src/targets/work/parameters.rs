//! Seeds with each form of mechanism parameter.
//!
//! The engine reads a parameter only after it has found a key that fits the mechanism and permits the function. So most
//! seeds first make such a key as a session object, and then use it.

use cryptoki_sys::*;
use strongroom_crypto::mechanism::{
    CKM_BIP32_CHILD_DERIVE, CKM_BIP32_MASTER_DERIVE, CKM_STRONGROOM_SCHNORR,
};
use strongroom_crypto::{Curve, Key};
use strongroom_vault::Handle;
use strongroom_vault::attributes::Attribute as Given;
use strongroom_wire::message::*;

use super::{AES, GENERIC, RSA_PRIVATE, RSA_PUBLIC, mechanism, stream};
use crate::hsm::wire;
use crate::targets::connection::{FIPS_MODE, PBKDF2_ITERATIONS_MAX};

/// The scene of a token's user, who is offered the most mechanisms.
const TOKEN_USER: u8 = 3;
/// The first session object of a case.
const NEW_KEY: u64 = Handle::SESSION_BIT;
/// The second one: the private key of a pair.
const NEW_PRIVATE_KEY: u64 = Handle::SESSION_BIT | 1;

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let cases = [
        ciphers(),
        signatures(),
        derivations(),
        vec![key_wraps(), password_keys(), wallet(), mac_in_parts()],
    ];
    let mut seeds: Vec<_> = cases.into_iter().flatten().map(|it| stream(TOKEN_USER, it)).collect();
    seeds.push(stream(TOKEN_USER | FIPS_MODE, password_keys()));
    seeds
}

fn ciphers() -> Vec<Vec<Operation>> {
    let encrypt = |handle, kind, parameter| {
        let mechanism = mechanism(kind, Some(parameter));
        Operation::Encrypt(Encrypt { handle, mechanism, data: vec![5; 32] })
    };
    vec![
        vec![
            encrypt(AES, CKM_AES_ECB, Parameter::Iv(Vec::new())),
            encrypt(AES, CKM_AES_CCM, aead(12)),
        ],
        vec![
            create_secret_key(CKK_CHACHA20, CKA_ENCRYPT),
            encrypt(NEW_KEY, CKM_CHACHA20, Parameter::Iv(vec![0; 16])),
            encrypt(NEW_KEY, CKM_CHACHA20_POLY1305, aead(12)),
        ],
    ]
}

fn signatures() -> Vec<Vec<Operation>> {
    let sign = |handle, kind, parameter| {
        let mechanism = mechanism(kind, Some(parameter));
        Operation::Sign(Sign { handle, mechanism, data: vec![5; 32], prehashed: false })
    };
    let pss = |hash, salt_length| {
        let parameter = Parameter::Pss(PssParameter { hash, mgf: CKG_MGF1_SHA256, salt_length });
        sign(RSA_PRIVATE, CKM_SHA256_RSA_PKCS_PSS, parameter)
    };
    let eddsa = |context_bytes| {
        let parameter = EddsaParameter { prehash: true, context: vec![1; context_bytes] };
        sign(NEW_PRIVATE_KEY, CKM_EDDSA, Parameter::Eddsa(parameter))
    };
    let ml_dsa = |kind, hedge, hash| {
        let parameter = SigningContextParameter { hedge, context: vec![1; 3], hash };
        sign(NEW_PRIVATE_KEY, kind, Parameter::SigningContext(parameter))
    };
    let ed25519 = Given::new(CKA_EC_PARAMS, *b"\x06\x03\x2b\x65\x70");
    let ml_dsa_44 = Given::number(CKA_PARAMETER_SET, CKP_ML_DSA_44);
    vec![
        vec![sign(AES, CKM_AES_CMAC_GENERAL, Parameter::MacLength(8))],
        vec![pss(CKM_SHA384, 32), pss(CKM_SHA256, u64::MAX)],
        vec![generate_pair(CKM_EC_EDWARDS_KEY_PAIR_GEN, ed25519, CKA_SIGN), eddsa(3), eddsa(256)],
        vec![
            generate_ec_pair(Curve::Secp256k1, CKA_SIGN),
            sign(NEW_PRIVATE_KEY, CKM_STRONGROOM_SCHNORR, Parameter::Taproot(vec![1; 32])),
        ],
        vec![
            generate_pair(CKM_ML_DSA_KEY_PAIR_GEN, ml_dsa_44, CKA_SIGN),
            ml_dsa(CKM_ML_DSA, CKH_HEDGE_PREFERRED, 0),
            ml_dsa(CKM_HASH_ML_DSA, CKH_HEDGE_REQUIRED, CKM_SHA256),
            ml_dsa(CKM_ML_DSA, CKH_HEDGE_PREFERRED, CKM_SHA256),
            ml_dsa(CKM_ML_DSA, CKH_DETERMINISTIC_REQUIRED, 0),
        ],
    ]
}

fn derivations() -> Vec<Vec<Operation>> {
    let derive = |handle, kind, parameter| {
        let (mechanism, template) = (mechanism(kind, Some(parameter)), derived_key_template());
        Operation::DeriveKey(DeriveKey { handle, mechanism, template })
    };
    let encrypt_data = |kind, iv_bytes| {
        let parameter = EncryptDataParameter { iv: vec![9; iv_bytes], data: vec![5; 32] };
        derive(NEW_KEY, kind, Parameter::EncryptData(parameter))
    };
    let counter_kdf = |prf| {
        let field = |at| Some(NumberField { at, bits: 32, little_endian: false });
        let parameter = CounterKdfParameter {
            prf,
            fixed: vec![1; 8],
            counter: field(0),
            length: field(8),
            ..CounterKdfParameter::default()
        };
        derive(NEW_KEY, CKM_SP800_108_COUNTER_KDF, Parameter::CounterKdf(parameter))
    };
    let (salt, info) = (vec![1; 8], vec![2; 8]);
    let hkdf = HkdfParameter { extract: true, expand: true, hash: CKM_SHA256, salt, info };
    let peer = Key::from_ec_private(Curve::P256, &[1; 32]).expect("a good key");
    let public_data = peer.ec_point().expect("a point");
    let ecdh = EcdhParameter { kdf: CKD_SHA256_KDF, shared_data: vec![2; 8], public_data };
    vec![
        vec![
            create_secret_key(CKK_AES, CKA_DERIVE),
            encrypt_data(CKM_AES_ECB_ENCRYPT_DATA, 0),
            encrypt_data(CKM_AES_CBC_ENCRYPT_DATA, 16),
            counter_kdf(CKM_AES_CMAC),
        ],
        vec![
            create_secret_key(CKK_GENERIC_SECRET, CKA_DERIVE),
            counter_kdf(CKM_SHA256_HMAC),
            derive(NEW_KEY, CKM_HKDF_DERIVE, Parameter::Hkdf(hkdf)),
        ],
        vec![
            generate_ec_pair(Curve::P256, CKA_DERIVE),
            derive(NEW_PRIVATE_KEY, CKM_ECDH1_DERIVE, Parameter::Ecdh(ecdh)),
        ],
    ]
}

fn key_wraps() -> Vec<Operation> {
    let wrap = |wrapping_handle, kind, parameter| {
        let mechanism = mechanism(kind, Some(parameter));
        Operation::WrapKey(WrapKey { wrapping_handle, mechanism, handle: AES })
    };
    let oaep = Some(OaepParameter { hash: CKM_SHA256, mgf: CKG_MGF1_SHA256, label: vec![1] });
    let rsa_aes = Parameter::RsaAes(RsaAesParameter { aes_bits: 256, oaep });
    vec![
        wrap(AES, CKM_AES_KEY_WRAP, Parameter::Iv(vec![0xa6; 8])),
        wrap(AES, CKM_AES_CCM, aead(0)),
        wrap(RSA_PUBLIC, CKM_RSA_AES_KEY_WRAP, rsa_aes),
    ]
}

/// Iteration counts that no HSM accepts, that only FIPS mode refuses, and that every HSM accepts.
fn password_keys() -> Vec<Operation> {
    let generate = |iterations| {
        let (password, salt) = (b"password".to_vec(), vec![1; 16]);
        let parameter = Pbkdf2Parameter { hash: CKM_SHA256, password, salt, iterations };
        let mechanism = mechanism(CKM_PKCS5_PBKD2, Some(Parameter::Pbkdf2(parameter)));
        Operation::GenerateKey(GenerateKey { mechanism, template: derived_key_template() })
    };
    [0, 1, PBKDF2_ITERATIONS_MAX].map(generate).into()
}

fn aead(nonce_bytes: usize) -> Parameter {
    Parameter::Gcm(GcmParameter { iv: vec![9; nonce_bytes], aad: vec![7; 5], tag_bits: 128 })
}

fn wallet() -> Vec<Operation> {
    let derive = |mechanism, path| {
        Operation::DeriveKeyPair(DeriveKeyPair {
            handle: NEW_KEY,
            mechanism,
            path,
            is_absolute: true,
            public_template: Some(wire(&[Given::new(CKA_EC_PARAMS, Curve::Secp256k1.params())])),
            private_template: Some(wire(&[Given::boolean(CKA_SIGN, true)])),
        })
    };
    vec![
        create_secret_key(CKK_GENERIC_SECRET, CKA_DERIVE),
        derive(CKM_BIP32_MASTER_DERIVE, Vec::new()),
        derive(CKM_BIP32_CHILD_DERIVE, vec![0x8000_002c, 1]),
    ]
}

fn mac_in_parts() -> Vec<Operation> {
    let part = |last| {
        Operation::MacPart(MacPart {
            handle: GENERIC,
            mechanism: mechanism(CKM_SHA256_HMAC, None),
            state: Vec::new(),
            data: vec![5; 128],
            last,
            verify: false,
            signature: Vec::new(),
        })
    };
    vec![part(false), part(true)]
}

fn create_secret_key(key_type: u64, permission: u64) -> Operation {
    let given = [Given::new(CKA_VALUE, [0x2b; 32]), Given::boolean(permission, true)];
    Operation::CreateObject(CreateObject { template: secret_key_template(key_type, &given) })
}

fn derived_key_template() -> Option<Template> {
    secret_key_template(CKK_AES, &[Given::number(CKA_VALUE_LEN, 32)])
}

fn secret_key_template(key_type: u64, more: &[Given]) -> Option<Template> {
    let kind = [Given::number(CKA_CLASS, CKO_SECRET_KEY), Given::number(CKA_KEY_TYPE, key_type)];
    Some(wire(&[&kind, more].concat()))
}

fn generate_ec_pair(curve: Curve, permission: u64) -> Operation {
    generate_pair(CKM_EC_KEY_PAIR_GEN, Given::new(CKA_EC_PARAMS, curve.params()), permission)
}

fn generate_pair(kind: u64, domain: Given, permission: u64) -> Operation {
    Operation::GenerateKeyPair(GenerateKeyPair {
        mechanism: mechanism(kind, None),
        public_template: Some(wire(&[domain])),
        private_template: Some(wire(&[Given::boolean(permission, true)])),
    })
}
