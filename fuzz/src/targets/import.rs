//! The files that people import: BER, PKCS#12 and key files, and SoftHSM2's objects.

use cryptoki_sys::{CKA_ALLOWED_MECHANISMS, CKA_CLASS, CKA_LABEL, CKA_SIGN, CKA_WRAP_TEMPLATE};
use strongroom_import::{Passwords, fuzzing};

pub(super) fn ber(data: &[u8]) -> bool {
    fuzzing::ber(data)
}

/// A file with the empty password.
pub(super) fn key_file(data: &[u8]) -> bool {
    fuzzing::key_file(data, &mut Passwords::new(&[], |_| None).expect("locked memory"))
}

/// From `openssl pkcs12 -export -iter 1` with `ca.p8` and `ca.der`. Mutations get past the files without a MAC.
pub(super) fn key_file_seeds() -> Vec<Vec<u8>> {
    let files: [&[u8]; 5] = [
        include_bytes!("../fixed/plain.p12"),
        include_bytes!("../fixed/pbes2.p12"),
        include_bytes!("../fixed/legacy.p12"),
        include_bytes!("../fixed/with_mac.p12"),
        include_bytes!("../fixed/ca.p8"),
    ];
    files.map(<[u8]>::to_vec).into()
}

pub(super) fn softhsm2(data: &[u8]) -> bool {
    fuzzing::softhsm2_object(data)
}

/// A generation, then one attribute of each form.
pub(super) fn softhsm2_seeds() -> Vec<Vec<u8>> {
    let numbers = |numbers: &[u64]| {
        numbers.iter().flat_map(|number| number.to_be_bytes()).collect::<Vec<_>>()
    };
    let flag = [numbers(&[CKA_SIGN, 1]), vec![0xff]].concat();
    let parts = [
        numbers(&[7, CKA_CLASS, 2, 3, CKA_LABEL, 3, 3]),
        b"key".to_vec(),
        numbers(&[CKA_ALLOWED_MECHANISMS, 5, 2, 1, 0x40, CKA_WRAP_TEMPLATE, 4, flag.len() as u64]),
        flag.clone(),
        flag,
    ];
    vec![parts.concat()]
}
