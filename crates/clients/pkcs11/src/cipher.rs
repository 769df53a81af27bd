//! One encryption or decryption under way, whole or in parts.
//!
//! The HSM only knows single shots: parts of CBC and CTR are shots whose IV or counter is carried on here, so that an
//! operation survives the loss of an HSM. Data that can't be split (GCM, RSA) is gathered and sent at the end.
//!
//! PKCS#11 2.40, section 5.8: how much output a part gives is the library's choice. Whole blocks
//! are given as soon as they are there; a decryption with padding holds the last block back.
//!
//! In personality `softhsm2`, AES-CTR and AES-GCM's encryption are *eager*: a part gives as many bytes as it has. GCM's
//! decryption never is, because plaintext must wait for the tag.

use std::sync::Arc;

use cryptoki_sys::*;
use strongroom_client::{Call, UnexpectedReply};
use strongroom_crypto::mechanism::{
    ChainingState, Chunking, Mechanism as Entry, MechanismKind, ParameterForm,
};
use strongroom_wire::limits::{CIPHERTEXT_BYTES_MAX, DATA_BYTES_MAX};
use strongroom_wire::message::{self, Decrypt, Encrypt, GcmParameter, Parameter};
use strongroom_wire::wipe::Wiped;

use crate::abi::mechanism::Mechanism;
use crate::abi::raw::IvBuffer;
use crate::error::{Ckr, Result};
use crate::key_info::{self, KeyInfo};
use crate::mechanism;
use crate::module::wide;
use crate::session::Session;

/// The least key stream that an eager GCM encryption fetches, in bytes.
const KEY_STREAM_BYTES_MIN: usize = 1024;

/// Encryption or decryption.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Direction {
    /// C_Encrypt.
    Encrypt,
    /// C_Decrypt.
    Decrypt,
}

impl Direction {
    /// The code for data of a wrong length.
    pub(crate) fn length_error(self) -> CK_RV {
        match self {
            Self::Encrypt => CKR_DATA_LEN_RANGE,
            Self::Decrypt => CKR_ENCRYPTED_DATA_LEN_RANGE,
        }
    }

    /// The most input of one request. Whatever was encrypted must fit, with its tag.
    fn bytes_max(self) -> usize {
        match self {
            Self::Encrypt => DATA_BYTES_MAX,
            Self::Decrypt => CIPHERTEXT_BYTES_MAX,
        }
    }
}

/// An operation between C_EncryptInit or C_DecryptInit and its end.
pub(crate) struct CipherOperation {
    key: u64,
    pub(crate) direction: Direction,
    entry: &'static Entry,
    cut: Chunking,
    /// The bytes that encryption adds: the tag, and an IV in front.
    more: usize,
    /// The plaintext length that the parameter declares.
    expected: Option<u64>,
    parameter: Option<Parameter>,
    chain: ChainingState,
    iv_place: Option<IvBuffer>,
    iv_is_made: bool,
    info: Arc<KeyInfo>,
    /// Unprocessed input from Update calls.
    held: Wiped,
    /// Whether the output for `held` has been given already.
    is_eager: bool,
    /// The beginning of an eager GCM encryption's key stream. Boxed, so that single shots neither move nor wipe it.
    key_stream: Option<Box<Wiped>>,
    /// Whether an Update call was made.
    pub(crate) in_parts: bool,
    /// Whether C_Login with CKU_CONTEXT_SPECIFIC must come before it is used.
    pub(crate) waits_for_pin: bool,
    /// The last input, and its result that approvers have approved, if the output had no room for it.
    pub(crate) approved_result: Option<(Vec<u8>, Wiped)>,
}

impl CipherOperation {
    pub(crate) fn begin(
        session: &Session<'_>,
        direction: Direction,
        given: &Mechanism<'_>,
        key: CK_OBJECT_HANDLE,
    ) -> Result<Self> {
        let parsed = mechanism::parse(given, session.module.personality)?;
        let usage = match direction {
            Direction::Encrypt => CKF_ENCRYPT,
            Direction::Decrypt => CKF_DECRYPT,
        };
        if direction == Direction::Encrypt {
            parsed.check_iv_place()?;
        }
        parsed.check_aead(direction, session.module.is_softhsm2())?;
        let info = key_info::usable(session, session.wire_handle(key), parsed.entry, usage)?;
        let cut = parsed.entry.kind.facts().cut;
        let more = match (&parsed.wire.parameter, cut) {
            (Some(Parameter::Gcm(gcm)), Chunking::Sealed(front)) => {
                front + gcm.tag_bits as usize / 8
            }
            _ => 0,
        };
        let iv = match &parsed.wire.parameter {
            Some(Parameter::Iv(iv)) => iv.clone(),
            _ => Vec::new(),
        };
        let chain = ChainingState::new(parsed.entry, iv, parsed.counter_bits)
            .ok_or(Ckr(CKR_MECHANISM_PARAM_INVALID))?;
        let is_eager = session.module.is_softhsm2()
            && match parsed.entry.kind {
                MechanismKind::AesCtr => true,
                // The HSM would make another IV for each request.
                MechanismKind::AesGcm => direction == Direction::Encrypt && !parsed.iv_is_made,
                _ => false,
            };
        Ok(Self {
            key: session.wire_handle(key),
            direction,
            entry: parsed.entry,
            cut,
            more,
            expected: parsed.data_bytes,
            parameter: parsed.wire.parameter,
            chain,
            iv_place: parsed.iv_place,
            iv_is_made: parsed.iv_is_made,
            waits_for_pin: info.always_authenticate && direction == Direction::Decrypt,
            info,
            held: Wiped::default(),
            is_eager,
            key_stream: None,
            in_parts: false,
            approved_result: None,
        })
    }

    /// Whether it is AES-GCM, in either form.
    pub(crate) fn is_gcm(&self) -> bool {
        self.entry.parameter() == ParameterForm::Gcm
    }

    /// The output length of an Update with `input` more bytes.
    pub(crate) fn update_length(&self, input: usize) -> usize {
        let all = self.held.len() + input;
        match self.cut {
            _ if self.is_eager => input,
            Chunking::Whole | Chunking::Sealed(_) => 0,
            Chunking::Padded(block, _) if self.direction == Direction::Decrypt => {
                all.saturating_sub(1) / block * block
            }
            Chunking::Blocks(block)
            | Chunking::Chained(block)
            | Chunking::Padded(block, _)
            | Chunking::Feedback(block)
            | Chunking::KeyStream(block)
            | Chunking::Counted(block) => all / block * block,
            Chunking::Shifted(_) => all,
        }
    }

    /// Takes a part; gives [`CipherOperation::update_length`] bytes.
    pub(crate) fn update(&mut self, session: &Session<'_>, input: &[u8]) -> Result<Wiped> {
        self.approved_result = None;
        self.in_parts = true;
        if self.is_eager {
            return match self.cut {
                Chunking::Counted(block) => self.update_eager_ctr(session, input, block),
                _ => self.update_eager_gcm(session, input),
            };
        }
        let now = self.update_length(input.len());
        if now == 0 {
            if self.held.len() + input.len() > self.direction.bytes_max() {
                return Err(Ckr::too_long(
                    self.direction.length_error(),
                    self.direction.bytes_max(),
                ));
            }
            self.held.append(input);
            return Ok(Wiped::default());
        }
        let (first, rest) = input.split_at(now - self.held.len());
        let mut output = room(now)?;
        let mut chain = self.chain.clone();
        self.shots(session, first, &mut chain, &mut output)?;
        self.chain = chain;
        self.held.clear();
        self.held.append(rest);
        Ok(output)
    }

    /// A partial block stays in `held`, and is sent again with the next part.
    fn update_eager_ctr(
        &mut self,
        session: &Session<'_>,
        input: &[u8],
        block: usize,
    ) -> Result<Wiped> {
        let output = self.finish(session, input)?;
        let all = self.held.len() + input.len();
        self.chain.count(all - all % block).ok_or(Ckr(self.direction.length_error()))?;
        if all >= block {
            self.held.clear();
        }
        self.held.append(&input[input.len().saturating_sub(all % block)..]);
        Ok(output)
    }

    /// GCM's ciphertext is the plaintext XOR the ciphertext of zeros. The HSM encrypts zeros under the caller's IV, and
    /// at the end the whole message, for its tag. Doubling keeps the work linear.
    ///
    /// Two tags under one IV reveal GCM's hash key, so only the last request's tag may leave the module. The program
    /// could ask for the others itself: this personality takes any IV, any number of times.
    fn update_eager_gcm(&mut self, session: &Session<'_>, input: &[u8]) -> Result<Wiped> {
        let Some(Parameter::Gcm(gcm)) = &self.parameter else {
            return Err(Ckr(CKR_MECHANISM_PARAM_INVALID));
        };
        let all = self.held.len() + input.len();
        // Give no ciphertext that can't get its tag.
        if all + gcm.aad.len() > DATA_BYTES_MAX {
            return Err(Ckr::too_long(CKR_DATA_LEN_RANGE, DATA_BYTES_MAX));
        }
        if self.key_stream.as_ref().is_none_or(|known| known.len() < all) {
            let length = all.next_power_of_two().clamp(KEY_STREAM_BYTES_MIN, DATA_BYTES_MAX);
            let gcm = GcmParameter { iv: gcm.iv.clone(), aad: Vec::new(), tag_bits: gcm.tag_bits };
            let parameter = Some(Parameter::Gcm(gcm));
            let mut sealed = self.shot(session, self.entry.number, parameter, vec![0; length])?;
            sealed.truncate(length);
            self.key_stream = Some(Box::new(sealed));
        }
        let key_stream = self.key_stream.as_ref().and_then(|known| known.get(self.held.len()..all));
        let pairs = key_stream.ok_or(UnexpectedReply("Encrypt"))?.iter().zip(input);
        let output = Wiped::from(pairs.map(|(key, plain)| key ^ plain).collect::<Vec<_>>());
        self.held.append(input);
        Ok(output)
    }

    /// How many bytes of `held` have had their output.
    fn released(&self) -> usize {
        if self.is_eager { self.held.len() } else { 0 }
    }

    /// The maximum output length of finishing with `input` more bytes, and whether it is exact.
    pub(crate) fn finish_length(&self, input: usize) -> (usize, bool) {
        let all = self.held.len() - self.released() + input;
        let rsa = self.entry.key_type == Some(wide(CKK_RSA));
        match (self.cut, self.direction) {
            (Chunking::Padded(block, _), Direction::Encrypt) => (all / block * block + block, true),
            (Chunking::Padded(..), Direction::Decrypt) => (all, false),
            (Chunking::Whole, direction) if rsa => {
                (self.info.bytes, direction == Direction::Encrypt)
            }
            (_, Direction::Encrypt) => (all + self.more, true),
            (_, Direction::Decrypt) => (all.saturating_sub(self.more), true),
        }
    }

    /// Refuses `input` more bytes if a counter would wrap within them.
    pub(crate) fn check_counter(&self, input: usize) -> Result<()> {
        self.chain.clone().count(self.held.len() + input).ok_or(Ckr(self.direction.length_error()))
    }

    /// Refuses to finish with `input` more bytes if the mechanism can't take that length.
    pub(crate) fn check_final_length(&self, input: usize) -> Result<()> {
        let all = self.held.len() + input;
        let decrypts = self.direction == Direction::Decrypt;
        let whole_blocks = match self.cut {
            Chunking::Blocks(block) | Chunking::Chained(block) => all.is_multiple_of(block),
            Chunking::Padded(block, _) if decrypts => all > 0 && all.is_multiple_of(block),
            _ => true,
        };
        let as_expected = match self.expected {
            Some(plain) if decrypts => {
                all.checked_sub(self.more).is_some_and(|n| n as u64 == plain)
            }
            Some(plain) => all as u64 == plain,
            None => true,
        };
        if !whole_blocks || !as_expected || decrypts && all < self.more {
            return Err(Ckr(self.direction.length_error()));
        }
        Ok(())
    }

    /// Processes the buffered data and the final `input`. Changes nothing, so that it can be done again if the caller's
    /// buffer is too small.
    pub(crate) fn finish(&self, session: &Session<'_>, input: &[u8]) -> Result<Wiped> {
        match self.released() {
            0 => self.process_rest(session, input),
            released => {
                let output = self.process_rest(session, input)?;
                let new = output.get(released..).ok_or(UnexpectedReply("Encrypt or Decrypt"))?;
                Ok(Wiped::from(new.to_vec()))
            }
        }
    }

    /// The output for all of `held`, and for `input`.
    fn process_rest(&self, session: &Session<'_>, input: &[u8]) -> Result<Wiped> {
        let all = self.held.len() + input.len();
        self.check_final_length(input.len())?;
        let mut chain = self.chain.clone();
        match self.cut {
            Chunking::Blocks(_)
            | Chunking::Chained(_)
            | Chunking::Counted(_)
            | Chunking::Shifted(_)
            | Chunking::Feedback(_)
            | Chunking::KeyStream(_) => {
                let mut output = room(all)?;
                self.shots(session, input, &mut chain, &mut output)?;
                Ok(output)
            }
            Chunking::Padded(block, _) => {
                // All but the last piece go without padding. The last has it.
                let before = all.saturating_sub(1) / DATA_BYTES_MAX * DATA_BYTES_MAX;
                let mut output = room(all + block)?;
                let last = if before == 0 {
                    [&self.held, input].concat()
                } else {
                    let (first, last) = input.split_at(before - self.held.len());
                    self.shots(session, first, &mut chain, &mut output)?;
                    last.to_vec()
                };
                let parameter = Some(Parameter::Iv(chain.iv().to_vec()));
                let last = self.shot(session, self.entry.number, parameter, last)?;
                output.extend_from_slice(&last);
                Ok(output)
            }
            Chunking::Whole | Chunking::Sealed(_) => {
                let aad = match &self.parameter {
                    Some(Parameter::Gcm(gcm)) => gcm.aad.len(),
                    _ => 0,
                };
                if all + aad > self.direction.bytes_max() {
                    return Err(Ckr::too_long(
                        self.direction.length_error(),
                        self.direction.bytes_max(),
                    ));
                }
                let data = [&self.held, input].concat();
                self.shot(session, self.entry.number, self.parameter.clone(), data)
            }
        }
    }

    /// Processes the buffered data and `input` in requests of a size that the HSM accepts. A streaming mode buffers at
    /// most a block.
    fn shots(
        &self,
        session: &Session<'_>,
        input: &[u8],
        chain: &mut ChainingState,
        output: &mut Wiped,
    ) -> Result<()> {
        let (first, rest) = input.split_at(input.len().min(DATA_BYTES_MAX - self.held.len()));
        let first = [&self.held, first].concat();
        if !first.is_empty() {
            self.piece(session, first, chain, output)?;
        }
        rest.chunks(DATA_BYTES_MAX)
            .try_for_each(|piece| self.piece(session, piece.to_vec(), chain, output))
    }

    /// Runs one piece of a streaming mode, and carries its IV or counter on.
    fn piece(
        &self,
        session: &Session<'_>,
        data: Vec<u8>,
        chain: &mut ChainingState,
        output: &mut Wiped,
    ) -> Result<()> {
        let kind = match self.cut {
            Chunking::Padded(_, plain) => plain,
            _ => self.entry.number,
        };
        let iv = chain.iv().to_vec();
        let parameter = (!iv.is_empty()).then_some(Parameter::Iv(iv));
        let length = data.len();
        chain.count(length).ok_or(Ckr(self.direction.length_error()))?;
        let input = Wiped::from(ChainingState::tail(&data).to_vec());
        let result = self.shot(session, kind, parameter, data)?;
        if result.len() != length {
            return Err(UnexpectedReply("Encrypt or Decrypt").into());
        }
        chain.follow(&input, &result, self.direction == Direction::Encrypt);
        output.extend_from_slice(&result);
        Ok(())
    }

    /// One request.
    fn shot(
        &self,
        session: &Session<'_>,
        kind: u64,
        parameter: Option<Parameter>,
        data: Vec<u8>,
    ) -> Result<Wiped> {
        let mechanism = Some(message::Mechanism { kind, parameter });
        let answer = match self.direction {
            Direction::Encrypt => session
                .hsm()
                .encrypt(Encrypt { handle: self.key, mechanism, data })
                .and_then(|reply| {
                    // The HSM sends an IV only if it has made one.
                    if let Some(place) =
                        self.iv_place.filter(|_| self.iv_is_made || !reply.iv.is_empty())
                    {
                        place.write(&reply.iv)?;
                    }
                    Ok(Wiped::from(reply.data))
                }),
            Direction::Decrypt => {
                session.hsm().decrypt(Decrypt { handle: self.key, mechanism, data })
            }
        };
        key_info::used(session, self.key, answer)
    }
}

/// Space for output. A caller may claim a buffer larger than this machine's memory: that is an
/// error of this call, and must not end the program.
fn room(bytes: usize) -> Result<Wiped> {
    let mut output = Wiped::default();
    output.try_reserve_exact(bytes).map_err(|_| Ckr(CKR_HOST_MEMORY))?;
    Ok(output)
}
