//! Message-based encryption (PKCS#11 3.0, sections 5.9 and 5.11): many messages under one key by an
//! authenticated cipher, each with its own nonce, which may be made here.
//!
//! Each message is one request, whole or gathered from its parts: nothing of a message is decrypted before
//! its tag is checked. A message that fails does not end the process; C_MessageEncryptFinal does.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use cryptoki_sys::*;
use strongroom_client::{Call, UnexpectedReply};
use strongroom_crypto::mechanism::{Mechanism as Entry, MechanismKind};
use strongroom_wire::limits::DATA_BYTES_MAX;
use strongroom_wire::message::{self, Decrypt, Encrypt, GcmParameter, Parameter, Random};
use strongroom_wire::wipe::Wiped;

use crate::abi::mechanism::Mechanism;
use crate::abi::messages::MessageParams;
use crate::abi::raw::{InputBuffer, OutputBuffer};
use crate::cipher::Direction;
use crate::error::{Ckr, Result};
use crate::key_info::{self, KeyInfo};
use crate::module::{Module, wide};
use crate::operation::{self, ActiveOperations};
use crate::session::Session;
use crate::{fork::PerProcess, lock};

const INVALID: Ckr = Ckr(CKR_MECHANISM_PARAM_INVALID);
/// The longest nonce that a generator fills, in bytes.
const MADE_NONCE_MAX: usize = 16;
/// Random bits of a nonce, so that none comes twice in 2^32 messages (SP 800-38D, 8.3).
const RANDOM_BITS_MIN: u32 = 96;
/// The minimum if the caller lets the token choose the method, and fixes some bits for each of its devices.
const GENERATED_BITS_MIN: u32 = 64;

/// How many nonces CKG_GENERATE_COUNTER has made under each key in this process: a count that comes again, in another
/// session or after another Init, would be the same nonce twice.
static MADE: PerProcess<Mutex<HashMap<u64, u128>>> = PerProcess::new(Mutex::default, |_| ());

/// A process between C_MessageEncryptInit and C_MessageEncryptFinal, or for decryption.
pub(crate) struct MessageCipherOperation {
    key: u64,
    direction: Direction,
    entry: &'static Entry,
    /// The key stays known as long as the process.
    _info: Arc<KeyInfo>,
    /// The message that C_EncryptMessageBegin began.
    begun: Option<PartialMessage>,
}

/// A message that comes in parts.
struct PartialMessage {
    nonce: Vec<u8>,
    aad: Vec<u8>,
    held: Wiped,
}

fn place(
    operations: &mut ActiveOperations,
    direction: Direction,
) -> &mut Option<MessageCipherOperation> {
    match direction {
        Direction::Encrypt => &mut operations.message_encrypt,
        Direction::Decrypt => &mut operations.message_decrypt,
    }
}

/// The cipher of the process, which decides the form of its messages' parameters.
pub(crate) fn operation(session: &Session<'_>, direction: Direction) -> Result<MechanismKind> {
    Ok(active(&mut session.operations(), direction)?.entry.kind)
}

/// C_MessageEncryptInit and C_MessageDecryptInit. They ignore the mechanism's parameter: each message has its own.
pub(crate) fn init(
    session: &Session<'_>,
    direction: Direction,
    given: Option<Mechanism<'_>>,
    key: CK_OBJECT_HANDLE,
) -> Result<()> {
    let mut operations = session.operations();
    let place = place(&mut operations, direction);
    operation::init(place, given, |given| {
        let entry = strongroom_crypto::mechanism::find(wide(given.kind()));
        let entry = entry.ok_or(Ckr(CKR_MECHANISM_INVALID))?;
        let (message, usage) = match direction {
            Direction::Encrypt => (CKF_MESSAGE_ENCRYPT, CKF_ENCRYPT),
            Direction::Decrypt => (CKF_MESSAGE_DECRYPT, CKF_DECRYPT),
        };
        session.module.check_offered(given.kind(), message)?;
        let info = key_info::usable(session, session.wire_handle(key), entry, usage)?;
        if info.always_authenticate && direction == Direction::Decrypt {
            // There is no call between two messages in which the PIN could be given.
            let error = Ckr(CKR_KEY_FUNCTION_NOT_PERMITTED);
            return Err(key_info::log_refusal(
                session,
                session.wire_handle(key),
                entry.number,
                usage,
                error,
            ));
        }
        Ok(MessageCipherOperation {
            key: session.wire_handle(key),
            direction,
            entry,
            _info: info,
            begun: None,
        })
    })
}

/// C_EncryptMessage and C_DecryptMessage.
pub(crate) fn whole(
    session: &Session<'_>,
    direction: Direction,
    params: &MessageParams<'_>,
    aad: InputBuffer<'_>,
    data: InputBuffer<'_>,
    output: &mut OutputBuffer<'_>,
) -> Result<()> {
    let mut operations = session.operations();
    let messages = active(&mut operations, direction)?;
    if messages.begun.is_some() {
        return Err(Ckr(CKR_OPERATION_ACTIVE));
    }
    if !output.announce(data.len())? {
        return Ok(());
    }
    let aad = aad.at_most(DATA_BYTES_MAX, CKR_MECHANISM_PARAM_INVALID)?.to_vec();
    let data = data.at_most(DATA_BYTES_MAX, direction.length_error())?;
    let nonce = messages.nonce(session, params)?;
    let result = messages.process(session, params, nonce, aad, data)?;
    output.write(&result).map(drop)
}

/// C_EncryptMessageBegin and C_DecryptMessageBegin.
pub(crate) fn begin(
    session: &Session<'_>,
    direction: Direction,
    params: &MessageParams<'_>,
    aad: InputBuffer<'_>,
) -> Result<()> {
    let mut operations = session.operations();
    let messages = active(&mut operations, direction)?;
    if messages.begun.is_some() {
        return Err(Ckr(CKR_OPERATION_ACTIVE));
    }
    let aad = aad.at_most(DATA_BYTES_MAX, CKR_MECHANISM_PARAM_INVALID)?.to_vec();
    let nonce = messages.nonce(session, params)?;
    messages.begun = Some(PartialMessage { nonce, aad, held: Wiped::default() });
    Ok(())
}

/// C_EncryptMessageNext and C_DecryptMessageNext. All output comes with the last part.
pub(crate) fn next(
    session: &Session<'_>,
    direction: Direction,
    params: &MessageParams<'_>,
    data: InputBuffer<'_>,
    last: bool,
    output: &mut OutputBuffer<'_>,
) -> Result<()> {
    let mut operations = session.operations();
    let messages = active(&mut operations, direction)?;
    let begun = messages.begun.as_mut().ok_or(Ckr(CKR_OPERATION_NOT_INITIALIZED))?;
    let all = begun.held.len() + data.len();
    if all > DATA_BYTES_MAX {
        return Err(Ckr::too_long(direction.length_error(), DATA_BYTES_MAX));
    }
    // All comes with the last part.
    if !output.announce_part(if last { all } else { 0 }, data.len())? {
        return Ok(());
    }
    begun.held.append(data.bytes());
    if !last {
        return output.write(&[]).map(drop);
    }
    let Some(PartialMessage { nonce, aad, held }) = messages.begun.take() else {
        return Err(Ckr(CKR_OPERATION_NOT_INITIALIZED));
    };
    let result = messages.process(session, params, nonce, aad, &held)?;
    output.write(&result).map(drop)
}

/// Ends the message that has begun, if one has. The process goes on.
pub(crate) fn abandon(session: &Session<'_>, direction: Direction) {
    if let Some(messages) = place(&mut session.operations(), direction) {
        messages.begun = None;
    }
}

/// C_MessageEncryptFinal and C_MessageDecryptFinal.
pub(crate) fn finish(session: &Session<'_>, direction: Direction) -> Result<()> {
    let ended = place(&mut session.operations(), direction).take();
    ended.map(drop).ok_or(Ckr(CKR_OPERATION_NOT_INITIALIZED))
}

fn active(
    operations: &mut ActiveOperations,
    direction: Direction,
) -> Result<&mut MessageCipherOperation> {
    place(operations, direction).as_mut().ok_or(Ckr(CKR_OPERATION_NOT_INITIALIZED))
}

fn random_bits_min(generator: CK_GENERATOR_FUNCTION) -> u32 {
    if generator == CKG_GENERATE { GENERATED_BITS_MIN } else { RANDOM_BITS_MIN }
}

impl MessageCipherOperation {
    /// The next message's nonce. A generated one is also written to the caller's buffer.
    fn nonce(&self, session: &Session<'_>, params: &MessageParams<'_>) -> Result<Vec<u8>> {
        let given = params.nonce.at_most(1024, CKR_MECHANISM_PARAM_INVALID)?.to_vec();
        if self.direction == Direction::Decrypt || params.generator == CKG_NO_GENERATE {
            return Ok(given);
        }
        let bits = 8 * given.len() as u32;
        let fixed = u32::try_from(params.fixed_bits).map_err(|_| INVALID)?;
        let free = bits.checked_sub(fixed).filter(|free| *free > 0).ok_or(INVALID)?;
        if given.len() > MADE_NONCE_MAX {
            return Err(INVALID);
        }
        let mask = u128::MAX >> (128 - free);
        let start = number(&given);
        let made = match params.generator {
            // For a CloudHSM program the HSM generates the whole nonce and returns it.
            CKG_GENERATE | CKG_GENERATE_RANDOM
                if self.hsm_makes(session.module) && (fixed, free) == (0, 96) =>
            {
                return Ok(vec![0; 12]);
            }
            _ if self.hsm_makes(session.module) => {
                tracing::error!(
                    "invalid IV parameters: this HSM generates the whole IV, so use CKG_GENERATE, 12 bytes and no fixed bits"
                );
                return Err(INVALID);
            }
            CKG_GENERATE | CKG_GENERATE_RANDOM if free >= random_bits_min(params.generator) => {
                let request = Random { bytes: given.len() as u32 };
                let random = session.hsm().random(request)?;
                if random.len() != given.len() {
                    return Err(UnexpectedReply("Random").into());
                }
                start & !mask | number(&random) & mask
            }
            CKG_GENERATE_COUNTER => start & !mask | self.count(mask)?,
            CKG_GENERATE_COUNTER_XOR => start ^ self.count(mask)?,
            _ => return Err(INVALID),
        };
        let nonce = made.to_be_bytes()[16 - given.len()..].to_vec();
        params.nonce_place.ok_or(INVALID)?.write(&nonce)?;
        Ok(nonce)
    }

    fn hsm_makes(&self, module: &Module) -> bool {
        module.is_cloudhsm() && self.entry.kind == MechanismKind::AesGcm
    }

    /// The next count under this key, which never comes again in this process.
    fn count(&self, mask: u128) -> Result<u128> {
        let mut made = lock::lock(MADE.get());
        let made = made.entry(self.key).or_default();
        if *made > mask {
            return Err(Ckr(CKR_DATA_LEN_RANGE));
        }
        *made += 1;
        Ok(*made - 1)
    }

    fn process(
        &self,
        session: &Session<'_>,
        params: &MessageParams<'_>,
        nonce: Vec<u8>,
        aad: Vec<u8>,
        data: &[u8],
    ) -> Result<Wiped> {
        if params.data_bytes.is_some_and(|length| wide(length) != data.len() as u64) {
            return Err(INVALID);
        }
        let tag_bits = u32::try_from(8 * params.tag.len()).map_err(|_| INVALID)?;
        if !(8..=128).contains(&tag_bits) {
            return Err(INVALID);
        }
        let parameter = Some(Parameter::Gcm(GcmParameter { iv: nonce, aad, tag_bits }));
        let mechanism = Some(message::Mechanism { kind: self.entry.number, parameter });
        match self.direction {
            Direction::Encrypt => {
                let request = Encrypt { handle: self.key, mechanism, data: data.to_vec() };
                let answer = session.hsm().encrypt(request);
                let reply = key_info::used(session, self.key, answer)?;
                if !reply.iv.is_empty() {
                    // A message's last part has a parameter of its own.
                    params.nonce_place.ok_or(INVALID)?.write(&reply.iv)?;
                }
                let mut sealed = reply.data;
                if sealed.len() != data.len() + params.tag.len() {
                    return Err(UnexpectedReply("Encrypt").into());
                }
                let tag = sealed.split_off(data.len());
                params.tag_place.ok_or(INVALID)?.write(&tag)?;
                Ok(sealed.into())
            }
            Direction::Decrypt => {
                let data = [data, params.tag.bytes()].concat();
                let request = Decrypt { handle: self.key, mechanism, data };
                match session.hsm().decrypt(request) {
                    Err(Ckr(CKR_ENCRYPTED_DATA_INVALID)) => Err(Ckr(CKR_AEAD_DECRYPT_FAILED)),
                    answer => key_info::used(session, self.key, answer),
                }
            }
        }
    }
}

/// A nonce as a number.
fn number(nonce: &[u8]) -> u128 {
    nonce.iter().fold(0, |number, byte| number << 8 | u128::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cipher::Direction::{Decrypt, Encrypt};
    use crate::fake::{self, AES, input, output, with_mechanism};

    /// CK_GCM_MESSAGE_PARAMS and what it points to.
    struct Gcm {
        iv: [u8; 12],
        tag: [u8; 16],
        fixed_bits: CK_ULONG,
        generator: CK_GENERATOR_FUNCTION,
    }

    impl Gcm {
        fn new(generator: CK_GENERATOR_FUNCTION, fixed_bits: CK_ULONG) -> Self {
            Self { iv: [0xa5; 12], tag: [0; 16], fixed_bits, generator }
        }

        fn with<T>(&mut self, act: impl FnOnce(&MessageParams<'_>) -> T) -> T {
            let mut raw = CK_GCM_MESSAGE_PARAMS {
                pIv: self.iv.as_mut_ptr(),
                ulIvLen: 12,
                ulIvFixedBits: self.fixed_bits,
                ivGenerator: self.generator,
                pTag: self.tag.as_mut_ptr(),
                ulTagBits: 128,
            };
            let length = size_of_val(&raw) as CK_ULONG;
            // SAFETY: a live structure whose pointers are live and writable.
            let params = unsafe {
                MessageParams::new(
                    MechanismKind::AesGcm,
                    std::ptr::from_mut(&mut raw).cast(),
                    length,
                )
            };
            act(&params.unwrap())
        }
    }

    fn begin_process(session: &Session<'_>, direction: Direction) -> Result<()> {
        with_mechanism(CKM_AES_GCM, &[], |given| init(session, direction, given, AES))
    }

    fn run(
        session: &Session<'_>,
        direction: Direction,
        gcm: &mut Gcm,
        data: &[u8],
    ) -> Result<Vec<u8>> {
        let room = Some(data.len());
        let (result, _, bytes) = gcm.with(|params| {
            output(room, |out| whole(session, direction, params, input(b"aad"), input(data), out))
        });
        result.map(|()| bytes)
    }

    #[test]
    fn messages_go_out_and_come_back_whole_and_in_parts() {
        let (session, _) = fake::token();
        begin_process(&session, Encrypt).unwrap();
        begin_process(&session, Decrypt).unwrap();
        let mut gcm = Gcm::new(CKG_NO_GENERATE, 0);
        let sealed = run(&session, Encrypt, &mut gcm, b"some data").unwrap();
        assert_eq!(sealed.len(), 9);
        assert_eq!(run(&session, Decrypt, &mut gcm, &sealed).unwrap(), b"some data");
        // The same message in parts has the same tag.
        let mut parts = Gcm::new(CKG_NO_GENERATE, 0);
        parts.with(|p| begin(&session, Encrypt, p, input(b"aad"))).unwrap();
        let (_, length, _) = parts.with(|p| {
            output(Some(9), |out| next(&session, Encrypt, p, input(b"some "), false, out))
        });
        assert_eq!(length, 0);
        let small = parts
            .with(|p| output(Some(8), |out| next(&session, Encrypt, p, input(b"data"), true, out)));
        assert_eq!((small.0, small.1), (Err(Ckr(CKR_BUFFER_TOO_SMALL)), 9));
        let last = parts
            .with(|p| output(Some(9), |out| next(&session, Encrypt, p, input(b"data"), true, out)));
        assert_eq!((last.2, parts.tag), (sealed.clone(), gcm.tag));
        // A message that fails does not end the process.
        let mut bent = Gcm { tag: [0; 16], ..gcm };
        let failed = run(&session, Decrypt, &mut bent, &sealed);
        assert_eq!(failed, Err(Ckr(CKR_AEAD_DECRYPT_FAILED)));
        assert_eq!(run(&session, Decrypt, &mut parts, &sealed).unwrap(), b"some data");
        assert_eq!(finish(&session, Encrypt), Ok(()));
        assert_eq!(finish(&session, Encrypt), Err(Ckr(CKR_OPERATION_NOT_INITIALIZED)));
        let after = run(&session, Encrypt, &mut parts, b"data");
        assert_eq!(after, Err(Ckr(CKR_OPERATION_NOT_INITIALIZED)));
    }

    #[test]
    fn a_counter_fills_what_is_not_fixed_and_never_comes_again() {
        let (session, _) = fake::token();
        begin_process(&session, Encrypt).unwrap();
        let mut seen = Vec::new();
        for count in 0..3u8 {
            let mut gcm = Gcm::new(CKG_GENERATE_COUNTER, 32);
            run(&session, Encrypt, &mut gcm, b"data").unwrap();
            assert_eq!(gcm.iv, [0xa5, 0xa5, 0xa5, 0xa5, 0, 0, 0, 0, 0, 0, 0, count]);
            seen.push(gcm.iv);
        }
        // Not after another Init either.
        finish(&session, Encrypt).unwrap();
        begin_process(&session, Encrypt).unwrap();
        // The counter is XORed onto the caller's nonce.
        let mut gcm = Gcm::new(CKG_GENERATE_COUNTER_XOR, 32);
        run(&session, Encrypt, &mut gcm, b"data").unwrap();
        assert_eq!(gcm.iv[11], 0xa5 ^ 3);
        // Four bits count to 15.
        let few = || {
            let mut gcm = Gcm::new(CKG_GENERATE_COUNTER, 92);
            run(&session, Encrypt, &mut gcm, b"data").map(|_| gcm.iv)
        };
        for _ in 4..16 {
            seen.push(few().unwrap());
        }
        assert_eq!(few(), Err(Ckr(CKR_DATA_LEN_RANGE)));
        let all = seen.len();
        seen.sort_unstable();
        seen.dedup();
        assert_eq!(seen.len(), all);
    }

    #[test]
    fn a_random_nonce_is_long_enough_or_refused() {
        let (session, _) = fake::token();
        begin_process(&session, Encrypt).unwrap();
        let mut gcm = Gcm::new(CKG_GENERATE_RANDOM, 0);
        run(&session, Encrypt, &mut gcm, b"data").unwrap();
        assert_eq!(gcm.iv, [9; 12], "the fake HSM's random bytes");
        let mut gcm = Gcm::new(CKG_GENERATE, 32);
        run(&session, Encrypt, &mut gcm, b"data").unwrap();
        assert_eq!(gcm.iv, [0xa5, 0xa5, 0xa5, 0xa5, 9, 9, 9, 9, 9, 9, 9, 9]);
        for (generator, fixed) in
            [(CKG_GENERATE_RANDOM, 8), (CKG_GENERATE, 40), (CKG_GENERATE, 96), (77, 0)]
        {
            let mut gcm = Gcm::new(generator, fixed);
            let refused = run(&session, Encrypt, &mut gcm, b"data");
            assert_eq!(refused, Err(Ckr(CKR_MECHANISM_PARAM_INVALID)), "{generator} {fixed}");
        }
    }

    #[test]
    fn only_authenticated_ciphers_take_messages() {
        let (session, _) = fake::token();
        let begin =
            |kind, key| with_mechanism(kind, &[], |given| init(&session, Encrypt, given, key));
        assert_eq!(begin(CKM_AES_CBC, AES), Err(Ckr(CKR_MECHANISM_INVALID)));
        assert_eq!(begin(CKM_AES_GCM, fake::GENERIC), Err(Ckr(CKR_KEY_TYPE_INCONSISTENT)));
        assert_eq!(begin(CKM_AES_CCM, AES), Ok(()));
        assert_eq!(begin(CKM_AES_CCM, AES), Err(Ckr(CKR_OPERATION_ACTIVE)));
    }
}
