//! C_WrapKeyAuthenticated and C_UnwrapKeyAuthenticated (PKCS#11 3.2): keys under AES-GCM and AES-CCM with
//! associated data.

use super::*;

/// The two mechanisms and their parameters, by the nonce, its generator and the tag's bits.
#[derive(Clone, Copy, Debug)]
enum Aead {
    Gcm,
    Ccm,
}

/// The parameter's fields other than the nonce.
#[derive(Clone, Copy)]
struct MessageParameters<'a> {
    generator: CK_GENERATOR_FUNCTION,
    fixed_bits: CK_ULONG,
    tag_bits: CK_ULONG,
    aad: &'a [u8],
}

const GIVEN: MessageParameters<'static> =
    MessageParameters { generator: CKG_NO_GENERATE, fixed_bits: 0, tag_bits: 128, aad: &[] };
const MADE: MessageParameters<'static> =
    MessageParameters { generator: CKG_GENERATE_RANDOM, ..GIVEN };

impl Aead {
    /// Calls `with` the mechanism.
    fn with<T>(
        self,
        nonce: &mut [u8],
        fields: MessageParameters<'_>,
        with: impl FnOnce(&mut CK_MECHANISM) -> T,
    ) -> T {
        let (aad, aad_bytes) = (fields.aad.as_ptr().cast_mut(), fields.aad.len() as CK_ULONG);
        match self {
            Self::Gcm => {
                let mut params = CK_GCM_WRAP_PARAMS {
                    pIv: nonce.as_mut_ptr(),
                    ulIvLen: nonce.len() as CK_ULONG,
                    ulIvFixedBits: fields.fixed_bits,
                    ivGenerator: fields.generator,
                    pAAD: aad,
                    ulAADLen: aad_bytes,
                    ulTagBits: fields.tag_bits,
                };
                with(&mut with_parameter(CKM_AES_GCM, &mut params))
            }
            Self::Ccm => {
                let mut params = CK_CCM_WRAP_PARAMS {
                    ulDataLen: 0,
                    pNonce: nonce.as_mut_ptr(),
                    ulNonceLen: nonce.len() as CK_ULONG,
                    ulNonceFixedBits: fields.fixed_bits,
                    nonceGenerator: fields.generator,
                    pAAD: aad,
                    ulAADLen: aad_bytes,
                    ulMACLen: fields.tag_bits / 8,
                };
                with(&mut with_parameter(CKM_AES_CCM, &mut params))
            }
        }
    }

    fn wrap(
        self,
        nonce: &mut [u8],
        fields: MessageParameters<'_>,
        wrapping: CK_OBJECT_HANDLE,
        key: CK_OBJECT_HANDLE,
        associated: &[u8],
    ) -> Result<Vec<u8>, CK_RV> {
        self.with(nonce, fields, |mechanism| wrap_by(mechanism, wrapping, key, associated))
    }

    fn unwrap(
        self,
        nonce: &mut [u8],
        fields: MessageParameters<'_>,
        key: CK_OBJECT_HANDLE,
        wrapped: &[u8],
        associated: &[u8],
        template: &[CK_ATTRIBUTE],
    ) -> Result<CK_OBJECT_HANDLE, CK_RV> {
        self.with(nonce, fields, |mechanism| {
            unwrap_by(mechanism, key, wrapped, associated, template)
        })
    }
}

/// C_WrapKeyAuthenticated.
fn wrap_by(
    mechanism: &mut CK_MECHANISM,
    wrapping: CK_OBJECT_HANDLE,
    key: CK_OBJECT_HANDLE,
    associated: &[u8],
) -> Result<Vec<u8>, CK_RV> {
    let (module, session) = session();
    let function = module.functions_3_2().expect("3.2").C_WrapKeyAuthenticated.expect("a function");
    let mut out = vec![0; 4096];
    let mut length = out.len() as CK_ULONG;
    let (start, count) = (associated.as_ptr().cast_mut(), associated.len() as CK_ULONG);
    let (room, length_at) = (out.as_mut_ptr(), &raw mut length);
    // SAFETY: each pointer is valid for its length throughout the call.
    let code =
        unsafe { function(session, mechanism, wrapping, key, start, count, room, length_at) };
    out.truncate(length as usize);
    if code == CKR_OK { Ok(out) } else { Err(code) }
}

/// C_UnwrapKeyAuthenticated.
fn unwrap_by(
    mechanism: &mut CK_MECHANISM,
    key: CK_OBJECT_HANDLE,
    wrapped: &[u8],
    associated: &[u8],
    template: &[CK_ATTRIBUTE],
) -> Result<CK_OBJECT_HANDLE, CK_RV> {
    let (module, session) = session();
    let function =
        module.functions_3_2().expect("3.2").C_UnwrapKeyAuthenticated.expect("a function");
    let mut handle = 0;
    // SAFETY: each pointer is valid for its length throughout the call.
    let code = unsafe {
        function(
            session,
            mechanism,
            key,
            wrapped.as_ptr().cast_mut(),
            wrapped.len() as CK_ULONG,
            template.as_ptr().cast_mut(),
            template.len() as CK_ULONG,
            associated.as_ptr().cast_mut(),
            associated.len() as CK_ULONG,
            &mut handle,
        )
    };
    if code == CKR_OK { Ok(handle) } else { Err(code) }
}

/// A key that wraps and unwraps, and does nothing else.
fn wrapping_key(decrypts: &CK_BBOOL) -> CK_OBJECT_HANDLE {
    let (module, session) = session();
    let template = [
        attribute(CKA_VALUE_LEN, &(32 as CK_ULONG)),
        attribute(CKA_ENCRYPT, decrypts),
        attribute(CKA_DECRYPT, decrypts),
    ];
    module.generate(session, plain(CKM_AES_KEY_GEN), &template).expect("a key")
}

const OPEN: [CK_BBOOL; 2] = [CK_FALSE, CK_TRUE];

fn open() -> [CK_ATTRIBUTE; 4] {
    [
        attribute(CKA_CLASS, &CKO_SECRET_KEY),
        attribute(CKA_KEY_TYPE, &CKK_AES),
        attribute(CKA_SENSITIVE, &OPEN[0]),
        attribute(CKA_EXTRACTABLE, &OPEN[1]),
    ]
}

#[test]
fn a_key_travels_under_a_nonce_of_the_hsms_with_its_associated_data() {
    let (module, session) = session();
    for aead in [Aead::Gcm, Aead::Ccm] {
        let wrapping = wrapping_key(&CK_FALSE);
        let key = counting(CKK_AES, 32);
        let mut nonces = Vec::new();
        for tag_bits in [96, 128] {
            let made = MessageParameters { tag_bits, ..MADE };
            let given = MessageParameters { tag_bits, ..GIVEN };
            let mut nonce = [0; 12];
            let wrapped = aead.wrap(&mut nonce, made, wrapping, key, b"ours").expect("wrapped");
            assert_eq!(wrapped.len() as CK_ULONG, 32 + tag_bits / 8);
            assert!(!nonces.contains(&nonce) && nonce != [0; 12], "the HSM made it: {nonce:?}");
            nonces.push(nonce);
            let back = aead.unwrap(&mut nonce, given, wrapping, &wrapped, b"ours", &open());
            let value = module.value(session, back.expect("unwrapped"), CKA_VALUE);
            assert_eq!(value, Ok((0..32).collect()));
            // The associated data may stand in the parameter, and C_UnwrapKey reads it there.
            let inside = MessageParameters { aad: b"ours", ..given };
            for beside in [&b"ours"[..], b""] {
                let back = aead.unwrap(&mut nonce, inside, wrapping, &wrapped, beside, &open());
                assert!(back.is_ok());
            }
            let two = aead.unwrap(&mut nonce, inside, wrapping, &wrapped, b"theirs", &open());
            assert_eq!(two, Err(CKR_MECHANISM_PARAM_INVALID), "two that differ");
            for other in [&b"theirs"[..], b""] {
                let refused = aead.unwrap(&mut nonce, given, wrapping, &wrapped, other, &open());
                assert_eq!(refused, Err(CKR_WRAPPED_KEY_INVALID));
            }
            for at in 0..wrapped.len() {
                let mut bent = wrapped.clone();
                bent[at] ^= 1;
                let refused = aead.unwrap(&mut nonce, given, wrapping, &bent, b"ours", &open());
                assert_eq!(refused, Err(CKR_WRAPPED_KEY_INVALID), "{aead:?} {at}");
            }
            let short = aead.unwrap(&mut nonce, given, wrapping, &wrapped[..5], b"ours", &open());
            assert_eq!(short, Err(CKR_WRAPPED_KEY_LEN_RANGE));
        }
    }
}

#[test]
fn c_wrap_key_takes_the_parameter_with_a_generator() {
    let (module, session) = session();
    let (wrapping, key) = (wrapping_key(&CK_FALSE), counting(CKK_AES, 32));
    for aead in [Aead::Gcm, Aead::Ccm] {
        let mut nonce = [0; 12];
        let wrapped = aead.with(&mut nonce, MADE, |by| module.wrap(session, *by, wrapping, key));
        let wrapped = wrapped.expect("wrapped");
        assert_ne!(nonce, [0; 12], "the HSM made it");
        let back = aead
            .with(&mut nonce, GIVEN, |by| module.unwrap(session, *by, wrapping, &wrapped, &open()));
        let value = module.value(session, back.expect("unwrapped"), CKA_VALUE);
        assert_eq!(value, Ok((0..32).collect()), "{aead:?}");
    }
}

#[test]
fn a_messages_parameter_has_the_tag_beside_the_wrapped_key() {
    let (module, session) = session();
    let (wrapping, key) = (wrapping_key(&CK_TRUE), counting(CKK_AES, 32));
    let value = |key| module.value(session, key, CKA_VALUE);
    for generator in [CKG_GENERATE, CKG_NO_GENERATE] {
        // CloudHSM takes only zeros, and writes its IV over them.
        let (mut nonce, mut tag) = ([if module.is_cloudhsm() { 0 } else { 7 }; 12], [0; 16]);
        let mut gcm = CK_GCM_MESSAGE_PARAMS {
            pIv: nonce.as_mut_ptr(),
            ulIvLen: 12,
            ulIvFixedBits: 0,
            ivGenerator: generator,
            pTag: tag.as_mut_ptr(),
            ulTagBits: 128,
        };
        let mut by = with_parameter(CKM_AES_GCM, &mut gcm);
        let wrapped = wrap_by(&mut by, wrapping, key, b"ours").expect("wrapped");
        assert_eq!(wrapped.len(), 32);
        assert_ne!(tag, [0; 16]);
        let back = unwrap_by(&mut by, wrapping, &wrapped, b"ours", &open()).expect("unwrapped");
        assert_eq!(value(back), Ok((0..32).collect()));
        // The same key, as it is where the tag stands behind it.
        let whole = [&wrapped[..], &tag].concat();
        let back = Aead::Gcm.unwrap(&mut nonce, GIVEN, wrapping, &whole, b"ours", &open());
        assert!(back.is_ok());
        let bent = [&[wrapped[0] ^ 1], &wrapped[1..]].concat();
        let bent = unwrap_by(&mut by, wrapping, &bent, b"ours", &open());
        assert_eq!(bent, Err(CKR_WRAPPED_KEY_INVALID));
    }
    let (mut nonce, mut tag) = ([0; 12], [0; 16]);
    let mut ccm = CK_CCM_MESSAGE_PARAMS {
        ulDataLen: 0,
        pNonce: nonce.as_mut_ptr(),
        ulNonceLen: 12,
        ulNonceFixedBits: 0,
        nonceGenerator: CKG_GENERATE_RANDOM,
        pMAC: tag.as_mut_ptr(),
        ulMACLen: 16,
    };
    let mut by = with_parameter(CKM_AES_CCM, &mut ccm);
    let wrapped = wrap_by(&mut by, wrapping, key, b"").expect("wrapped");
    assert_eq!((wrapped.len(), tag == [0; 16]), (32, false));
    let back = unwrap_by(&mut by, wrapping, &wrapped, b"", &open()).expect("unwrapped");
    assert_eq!(value(back), Ok((0..32).collect()));
}

#[test]
fn what_is_wrapped_with_associated_data_is_what_c_unwrap_key_reads() {
    let (module, session) = session();
    let wrapping = wrapping_key(&CK_FALSE);
    let (public, private) = module
        .pair(
            session,
            CKM_EC_KEY_PAIR_GEN,
            &[bytes(CKA_EC_PARAMS, &[0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07])],
            &[attribute(CKA_EXTRACTABLE, &CK_TRUE)],
        )
        .expect("a pair");
    let mut nonce = [0; 12];
    let wrapped = Aead::Gcm.wrap(&mut nonce, MADE, wrapping, private, b"ours").expect("wrapped");
    let mut params = CK_GCM_PARAMS {
        pIv: nonce.as_mut_ptr(),
        ulIvLen: 12,
        ulIvBits: 96,
        pAAD: b"ours".as_ptr().cast_mut(),
        ulAADLen: 4,
        ulTagBits: 128,
    };
    let template = [
        attribute(CKA_CLASS, &CKO_PRIVATE_KEY),
        attribute(CKA_KEY_TYPE, &CKK_EC),
        attribute(CKA_SIGN, &CK_TRUE),
    ];
    let mechanism = with_parameter(CKM_AES_GCM, &mut params);
    let back = module.unwrap(session, mechanism, wrapping, &wrapped, &template).expect("unwrapped");
    let made = module.sign_by(session, plain(CKM_ECDSA_SHA256), back, b"data").expect("signed");
    module.verify_by(session, plain(CKM_ECDSA_SHA256), public, b"data", &made).expect("verified");
}

#[test]
fn the_guards_of_c_wrap_key_stand() {
    let (module, session) = session();
    for aead in [Aead::Gcm, Aead::Ccm] {
        let (only_wraps, decrypts) = (wrapping_key(&CK_FALSE), wrapping_key(&CK_TRUE));
        let key = counting(CKK_AES, 32);
        // A nonce of the caller's, under which two keys would have one key stream.
        let chosen = aead.wrap(&mut [7; 12], GIVEN, only_wraps, key, b"");
        if module.is_cloudhsm() && matches!(aead, Aead::Gcm) {
            assert_eq!(chosen, Err(CKR_MECHANISM_PARAM_INVALID));
        } else {
            assert_eq!(chosen, Err(CKR_KEY_FUNCTION_NOT_PERMITTED));
            assert!(aead.wrap(&mut [7; 12], GIVEN, decrypts, key, b"").is_ok());
        }
        let make = |more: CK_ATTRIBUTE| {
            let length = attribute(CKA_VALUE_LEN, &(32 as CK_ULONG));
            let template = [length, attribute(CKA_EXTRACTABLE, &CK_TRUE), more];
            module.generate(session, plain(CKM_AES_KEY_GEN), &template).expect("a key")
        };
        let careful = make(attribute(CKA_WRAP_WITH_TRUSTED, &CK_TRUE));
        let mut nonce = [0; 12];
        let refused = aead.wrap(&mut nonce, MADE, only_wraps, careful, b"");
        assert_eq!(refused, Err(CKR_KEY_NOT_WRAPPABLE));
        let sealed = make(attribute(CKA_LABEL, &CK_TRUE));
        let unextractable = module
            .generate(
                session,
                plain(CKM_AES_KEY_GEN),
                &[attribute(CKA_VALUE_LEN, &(16 as CK_ULONG))],
            )
            .expect("a key");
        let refused = aead.wrap(&mut nonce, MADE, only_wraps, unextractable, b"");
        assert_eq!(refused, Err(CKR_KEY_UNEXTRACTABLE));
        assert!(aead.wrap(&mut nonce, MADE, only_wraps, sealed, b"").is_ok());
        let refused = aead.wrap(&mut nonce, MADE, 99_999, key, b"");
        assert_eq!(refused, Err(CKR_WRAPPING_KEY_HANDLE_INVALID));
        let refused = aead.wrap(&mut nonce, MADE, only_wraps, 99_999, b"");
        assert_eq!(refused, Err(CKR_KEY_HANDLE_INVALID));
    }
}

#[test]
fn nonces_and_tags_that_would_be_guessed_or_come_twice_are_refused() {
    let wrapping = wrapping_key(&CK_FALSE);
    let key = counting(CKK_AES, 32);
    let weak = CKR_MECHANISM_PARAM_INVALID;
    for aead in [Aead::Gcm, Aead::Ccm] {
        for fields in [
            MessageParameters { generator: CKG_GENERATE_COUNTER, ..MADE },
            MessageParameters { generator: CKG_GENERATE_COUNTER_XOR, ..MADE },
            MessageParameters { generator: 99, ..MADE },
            MessageParameters { fixed_bits: 32, ..MADE },
            MessageParameters { tag_bits: 32, ..MADE },
            MessageParameters { tag_bits: 136, ..MADE },
        ] {
            let refused = aead.wrap(&mut [0; 12], fields, wrapping, key, b"");
            assert_eq!(refused, Err(weak), "{aead:?}");
        }
        assert_eq!(aead.wrap(&mut [0; 8], MADE, wrapping, key, b""), Err(weak), "a short nonce");
        let short = MessageParameters { tag_bits: 32, ..GIVEN };
        let refused = aead.unwrap(&mut [0; 12], short, wrapping, &[0; 36], b"", &open());
        assert_eq!(refused, Err(weak));
    }
    // No other mechanism can do an authenticated wrap.
    let (module, session) = session();
    let function = module.functions_3_2().expect("3.2").C_WrapKeyAuthenticated.expect("a function");
    let mut length = 0;
    let mut mechanism = plain(CKM_AES_KEY_WRAP);
    let (none, room) = (std::ptr::null_mut(), std::ptr::null_mut());
    // SAFETY: the mechanism and the length live through the call; nothing else is pointed to.
    let code =
        unsafe { function(session, &mut mechanism, wrapping, key, none, 0, room, &mut length) };
    assert_eq!(code, CKR_MECHANISM_INVALID);
}
