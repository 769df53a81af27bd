//! Known answers of SLH-DSA.

use super::*;
use crate::Hash;
use crate::backend::testing::hex;

/// A private key for each parameter set: NIST's ACVP vectors (SLH-DSA-keyGen-FIPS205), the first of each
/// group; then the SHA-256 of two signatures by it in the context `context` without random numbers: of
/// `message`, and of its SHA-256. Those were made by another implementation, the crate slh-dsa 0.1.0.
/// Two sets take seconds for a signature, and share all code with the others: their signatures were compared
/// once, when these tests were written.
const ANSWERS: &[(SlhDsaSet, &str, &str, &str)] = {
    #[rustfmt::skip]
    let answers: &[(SlhDsaSet, &str, &str, &str)] = &[
        (
            SlhDsaSet::Sha2_128s,
            "173d04c938c1c36bf289c3c022d04b1463ae23c41aa546da589774ac20b745c40d794777914c9976\
             6827f0f09ca972be0162c10219d422adba1359e6aa65299c",
            "fba0c1ce5d1412299c23f381e24ef0b8bd3684c940ddbcdbf0c5c809ec747ffc",
            "7876fe50a2ddc157ff64008bc85865861ea154512ad9e07f512dce8f984143d3",
        ),
        (
            SlhDsaSet::Shake128s,
            "c151951f3811029239b74add24c506afdd30363e156e6fe936ec6ed0231feb5c529ffe86200d1f32\
             c2b60d0cd909f1900761f9b727afa724b47223016bb5b2ba",
            "25f45719373fef2c11ea1dfd469b13c3789c3fc3479fe122bbe35ca9aa9ee1a2",
            "db4ce0362feb9b6f9632af5d8247e727f12b7a8577573d8c8a800473575c2c95",
        ),
        (
            SlhDsaSet::Sha2_128f,
            "c42bcb3b5a6f331f5cce899253c6d9e29ff2b7ead7a04bab1794db8cc659c3b4a868f1bd5debc12d\
             4c9fad66aabd0a94b546df247be4c457f3d467cdfcfabd39",
            "c3cf2cd7c2cfc758fd28b43e7cdce39dd8e2177f4f658affe5cce98715ea085c",
            "9f2fe7d0a6906e1d33b09548432c6a485124e604daa2ad69c3b38cb6c3821704",
        ),
        (
            SlhDsaSet::Shake128f,
            "3956ab391b4d22fc907af0740326d061ab0eb206436f2b86ebe086d77739b3e456505c229f4e7fa6\
             b201714c7dcc9da366578f1f24c3fe371c97c14ce0e79cdc",
            "922769bd5c51892e2db5d2db9e1e21d4b64fdca310dce0c4397f075e1e7c3339",
            "73bbaf03d17fdaf727d4c0674558f43f04a2673498534fd57ddadd80a5dca92e",
        ),
        (
            SlhDsaSet::Sha2_192s,
            "040266529c1864088925506c20a624a2b6d50cd77c1c6f0d2841150ae8157512ef34a343ffea77ff\
             7d9e814b45a8b41464462665f4202886206a8f632267186ca6a1cad08a2b9a862c6a7bc4ac4aaa84\
             accef60d529f0311274f205e8da642c9",
            "90243c9d47faa9d8b33e00d4a139c91dd948c4e5da8f0c6f3a92aaa03b233ef0",
            "6e38e3dd071c23ae55506db604e44d5942cd3081fcdca4650ec5f2fd4d2a1c39",
        ),
        (
            SlhDsaSet::Shake192s,
            "8732621860e9a6e1887be55f7af692b98eb4c10b2599f94ad5cc9d6470d8b21136158e8b1710f1fb\
             e03eced37ed4ac6853fc64d46d7e1653ebbb36ed5fbc12c6e7cef3cb756482c8c620452e864e8497\
             e1b38a7b04449219acd9e4393f9c88ef",
            "",
            "",
        ),
        (
            SlhDsaSet::Sha2_192f,
            "a021b4b9d6dee168722bc10225e50a946642af630c3c7c7d69e3a40ba09df2ac165b792a07f064ac\
             5fc28d8c99a580f4ee4823d09e79854706daa80ae3179b5bc8c2e9409d6328a33577fd584bc0784c\
             559cdb2437a46f7f753c336369419acf",
            "a9e7562f770bf33fd3db87e1dace9eb9f1454d2504ad954432e061bfa98804c4",
            "9311c9fded4d770736dcadbdaf4496e6fd9962f4d98fd633f59a2bd87fb8c38b",
        ),
        (
            SlhDsaSet::Shake192f,
            "fb7a2c2c75ce6c96b5f4328e0ab300476fc6f864cb5b0b99990ecb726ca822a4e3652dd92ec0aab7\
             637ea41c0482ae2868dcc671e3534f81a352c275b6a25f906d2ed0ff62b8b4e398f1a9876cb082a4\
             8e9ae2c862b289486a3925cefc6ff4be",
            "570b60f9088b92c08d7e2485b112fa5ade9732f79b98975443fbeaeaf960919d",
            "96caae5fce297bda3dee6b4c383300406b9216b496a46b4d40ff1fa130ca3488",
        ),
        (
            SlhDsaSet::Sha2_256s,
            "fcbf36a9807b30697be063a5105e091b412a391dd39e1326eba23cbd4096ca77ef4121c08dd71be9\
             13572f1f91e57d0acbcd5cec28539ac275832bbaa6c11081a0b4f5549ebcadb951dc2e512c76b062\
             0d8fb8100b4ee886ef8784780d52a2543e57ab494d47068ffee4b8244aad6f19cdf94a2172bd134a\
             15a6b5f298d5a80e",
            "815ee89d783e20e06138a0cefa4ca7f4d36877af34b81ead2493834aaab00391",
            "664389945c9eeb3838e0069cb1b63e2d7aa21c289645f2a176312936deb5fc5c",
        ),
        (
            SlhDsaSet::Shake256s,
            "e440e39644a11a6a58e850c09c8f03c273e465237f3bef7c58de62281e676cea99c199c00db30f84\
             99a61b5b9dc8a361725f6ae80e97037176f408c30b38844dd7b5e755b4879fde3288a21af3e32fbb\
             006fd9b8bc2b180eb9b0d82c9f3157af02acd6b3198ee1c9fe9afe61fd86d1e0877ad9061980b57b\
             178ce27191d8eb1b",
            "",
            "",
        ),
        (
            SlhDsaSet::Sha2_256f,
            "18523702a0fe2c9e488948b127185bab93d3f02c3d7c23a1b379f762de0509e56ab0d9f93540bd80\
             9d1d2e8a050440aa81e853750470e2b00c959dbd3be40e2bd7125f5d00ba47f1fc8d4c32c2f57c44\
             4bd384d7ce770bc50dd5980c1d1264d00ad5197ffcbaafe11b1e413f26adb1504ce1c3f5c40c1dcd\
             a14e99fd126d5b81",
            "efa85f3e1287b5b51bc193b1f75fbd816e43e8e9b86b12d86deca137afd5aaa1",
            "7f177a37c59eca0ea7683d4b8eb5a4799c8000088dd65985f842d2a1ae96b8a5",
        ),
        (
            SlhDsaSet::Shake256f,
            "2ac9403858d186b172edd8df9c78a11449893681487d3af0dad0ec341e8aca48afa2771bae6c17dd\
             6f77b4e3808b05f56f31b8f4128df2ccb677f0283cfb18da559bc883105e8ba0264648b532626155\
             f87edb4bedcfc12a24204d3b696d53707a158ff5d30e3428183a3b3a96a0e4a341a2a16e5a6226af\
             374d1efb39a35df6",
            "beeabe1952b6bba2594e8a95845c0bbba316ea0c23ae3d87bd93b26a5a9f65f8",
            "0882869bc0fe441bc3f2f75a1a1285a63dd59abc2254fd3f43916657a4e5c82f",
        ),
    ];
    answers
};

/// Whether the signatures come out, and verify, and nothing else does.
fn check(sets: &[SlhDsaSet], forms: usize) {
    for (set, private, pure, of_hash) in ANSWERS.iter().filter(|(set, ..)| sets.contains(set)) {
        let key = SlhDsaKey::from_private(*set, &hex(private)).expect("the root is right");
        let public = SlhDsaKey::from_public(*set, key.public()).expect("a public key");
        let hashed = Hash::Sha256.digest(b"message");
        let identifier = Hash::Sha256.object_identifier();
        let hash = SlhDsaInput::Hash { identifier, hash: &hashed };
        let both = [(SlhDsaInput::Message(b"message"), pure), (hash, of_hash)];
        for (input, expected) in both.into_iter().take(forms) {
            let signature = key.sign_again(input, b"context").expect("a signature");
            assert_eq!(Hash::Sha256.digest(&signature), hex(expected), "{set:?}");
            assert_eq!(public.verify(input, b"context", &signature), Ok(()));
            assert_eq!(public.verify(input, b"contexT", &signature), Err(BackendError));
            let other = SlhDsaInput::Message(b"messagE");
            assert_eq!(public.verify(other, b"context", &signature), Err(BackendError));
            let mut bent = signature;
            bent[99] ^= 1;
            assert_eq!(public.verify(input, b"context", &bent), Err(BackendError));
        }
    }
}

#[test]
fn fast_sets_give_the_known_signatures() {
    check(&[SlhDsaSet::Sha2_128f, SlhDsaSet::Sha2_192f, SlhDsaSet::Sha2_256f], 2);
    check(&[SlhDsaSet::Shake128f, SlhDsaSet::Shake192f, SlhDsaSet::Shake256f], 2);
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn small_sets_give_the_known_signatures() {
    check(&[SlhDsaSet::Sha2_128s], 2);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn slowest_sets_give_the_known_signatures() {
    check(&[SlhDsaSet::Sha2_192s, SlhDsaSet::Sha2_256s, SlhDsaSet::Shake128s], 1);
}

#[test]
fn keys_are_kept_wrapped_and_told_and_a_wrong_root_is_refused() {
    for (set, private, ..) in ANSWERS {
        let private = hex(private);
        let key = SlhDsaKey::kept(*set, &private).expect("a key");
        assert_eq!(key.private().map(|kept| kept.as_bytes() == private), Ok(true));
        let der = key.to_pkcs8().expect("PKCS#8");
        let (found, back) = SlhDsaKey::from_spki(&key.to_spki()).expect("its own");
        assert_eq!((found, back.public()), (*set, key.public()));
        assert_eq!(back.private().err(), Some(BackendError), "a public key");
        // Run the slow checks only on the fast sets.
        if set.private_bytes() == 64 && format!("{set:?}").ends_with('f') {
            let (found, back) = SlhDsaKey::from_pkcs8(der.as_bytes()).expect("its own");
            assert_eq!((found, back.public()), (*set, key.public()));
            let mut wrong = private.clone();
            wrong[private.len() - 1] ^= 1;
            assert_eq!(SlhDsaKey::from_private(*set, &wrong).err(), Some(BackendError));
        }
        assert_eq!(SlhDsaKey::from_private(*set, &private[1..]).err(), Some(BackendError));
        assert_eq!(SlhDsaKey::from_public(*set, &[]).err(), Some(BackendError));
        for bytes in [&der.as_bytes()[1..], &[], &der.as_bytes()[..der.len() - 1]] {
            assert_eq!(SlhDsaKey::from_pkcs8(bytes).err(), Some(BackendError));
        }
    }
}
