//! Signing and MACing (PKCS#11 2.40, section 5.11), and the state that verifying shares.
//!
//! For RSA and ECDSA the module hashes locally, so data of any size takes one small request. Data for HMAC and for
//! unhashed signatures goes to the HSM.

use std::sync::Arc;

use cryptoki_sys::*;
use strongroom_client::{Call, MessageCopy};
use strongroom_crypto::mechanism::MechanismKind;
use strongroom_crypto::{Hash, Hasher, MAC_PART_BYTES, Scheme, pss_salt_max};
use strongroom_wire::limits::DATA_BYTES_MAX;
use strongroom_wire::message::{self, MacPart, Operation, Parameter, Sign, Verify};
use strongroom_wire::wipe::Wiped;

use crate::abi::mechanism::Mechanism;
use crate::abi::raw::{InputBuffer, OutputBuffer};
use crate::cipher::Direction;
use crate::error::{Ckr, Result};
use crate::key_info::{self, KeyInfo};
use crate::mechanism;
use crate::operation::{self, StepOutcome};
use crate::session::Session;

/// A signature being made or checked.
pub(crate) struct SignOperation {
    pub(crate) key: u64,
    mechanism: message::Mechanism,
    kind: MechanismKind,
    info: Arc<KeyInfo>,
    hash: Option<Hash>,
    /// The cipher's block size in bytes, which is a full CMAC's length.
    block: usize,
    /// Whether its data may come in more than one request.
    in_parts: bool,
    /// Whether approvers may have to read the message.
    shows_message: bool,
    /// Whether this is a verification.
    verifies: bool,
    /// The state of a MAC of which the first parts were sent, sealed by the HSM.
    state: Vec<u8>,
    /// The input of Update calls; `None` before the first.
    gathered: Option<BufferedData>,
    /// Whether C_Login with CKU_CONTEXT_SPECIFIC must come before it is used.
    pub(crate) waits_for_pin: bool,
}

/// Data that came in pieces.
enum BufferedData {
    /// Hashed here.
    Hash(Hasher, MessageCopy),
    /// Kept for the HSM.
    Data(Wiped),
}

/// The data for the HSM.
pub(crate) struct Payload {
    /// The data or its hash.
    pub(crate) data: Wiped,
    /// Whether it is the hash.
    pub(crate) prehashed: bool,
}

impl SignOperation {
    /// Begins, for `usage` CKF_SIGN or CKF_VERIFY.
    pub(crate) fn begin(
        session: &Session<'_>,
        given: &Mechanism<'_>,
        key: CK_OBJECT_HANDLE,
        usage: CK_FLAGS,
    ) -> Result<Self> {
        let parsed = mechanism::parse(given, session.module.personality)?;
        parsed.check_aead(Direction::Encrypt, false)?;
        let key = session.wire_handle(key);
        let info = key_info::usable(session, key, parsed.entry, usage)?;
        let kind = parsed.entry.kind;
        let hash = match &parsed.wire.parameter {
            // Ed25519ph (RFC 8032, 5.1).
            Some(Parameter::Eddsa(eddsa)) if eddsa.prehash => Some(Hash::Sha512),
            _ => parsed.entry.hash,
        };
        let signing = Self {
            key,
            mechanism: parsed.wire,
            kind,
            waits_for_pin: info.always_authenticate && usage == CKF_SIGN,
            info,
            hash,
            in_parts: parsed.entry.has_mac_state(),
            verifies: usage == CKF_VERIFY,
            shows_message: usage == CKF_SIGN && session.module.hsm.waits_for_approvals(),
            state: Vec::new(),
            block: parsed.entry.block_bytes(),
            gathered: None,
        };
        signing.check_lengths()?;
        Ok(signing)
    }

    /// Reports wrong lengths at Init, as PKCS#11 requires. The HSM checks again.
    fn check_lengths(&self) -> Result<()> {
        let longest = self.hash.map_or(self.block, Hash::len);
        let mac = !self.kind.is_mac() || self.signature_length() <= longest;
        let salt = match &self.mechanism.parameter {
            Some(Parameter::Pss(pss)) => {
                let bits = u32::try_from(8 * self.info.bytes).unwrap_or(u32::MAX);
                let hash = Hash::from_mechanism(pss.hash);
                hash.is_some_and(|hash| pss.salt_length <= pss_salt_max(bits, hash) as u64)
            }
            _ => true,
        };
        if mac && salt { Ok(()) } else { Err(Ckr(CKR_MECHANISM_PARAM_INVALID)) }
    }

    /// The mechanism in wire form.
    pub(crate) fn mechanism(&self) -> message::Mechanism {
        self.mechanism.clone()
    }

    /// The length of a signature in bytes.
    pub(crate) fn signature_length(&self) -> usize {
        match (self.kind, self.hash) {
            (MechanismKind::HmacGeneral | MechanismKind::CmacGeneral | MechanismKind::Gmac, _) => {
                self.cut_length()
            }
            (MechanismKind::Hmac, Some(hash)) => hash.len(),
            (MechanismKind::Cmac, _) => self.block,
            // PKCS#11 2.40 mechanisms, section 2.3.1: r and s, each as long as the order of the
            // base point, which has the field's length for the curves offered.
            (MechanismKind::Ecdsa | MechanismKind::Dsa, _) => 2 * self.info.bytes,
            (MechanismKind::Schnorr, _) => strongroom_crypto::SCHNORR_SIGNATURE_BYTES,
            (
                MechanismKind::Eddsa
                | MechanismKind::MlDsa
                | MechanismKind::HashMlDsa
                | MechanismKind::MlDsaMu
                | MechanismKind::SlhDsa
                | MechanismKind::HashSlhDsa,
                _,
            ) => self.info.scheme.map_or(0, Scheme::signature_bytes),
            _ => self.info.bytes,
        }
    }

    /// Whether a signature to be verified may have this length.
    pub(crate) fn verifies_length(&self, length: usize) -> bool {
        let whole = self.signature_length();
        // Programs that take r and s from DER may strip leading zeros from both; the halves stay equal.
        let shorter = self.kind == MechanismKind::Ecdsa && (1..whole).contains(&length);
        length == whole || shorter && length.is_multiple_of(2)
    }

    /// The MAC length in bytes that the parameter asks for.
    fn cut_length(&self) -> usize {
        match &self.mechanism.parameter {
            Some(Parameter::MacLength(length)) => usize::try_from(*length).unwrap_or(usize::MAX),
            Some(Parameter::Gcm(gcm)) => gcm.tag_bits as usize / 8,
            _ => 0,
        }
    }

    /// The hash that is computed here, if one is.
    fn local_hash(&self) -> Option<Hash> {
        self.hash.filter(|_| !self.kind.is_mac())
    }

    /// Takes a piece of the data. Sends MAC data ahead once it exceeds one request.
    pub(crate) fn update(&mut self, session: &Session<'_>, data: &[u8]) -> Result<()> {
        let hash = self.local_hash();
        if self.gathered.is_none() {
            // A message before this one may have failed between two parts.
            self.state.clear();
        }
        let gathered = self.gathered.get_or_insert_with(|| match hash {
            Some(hash) => {
                BufferedData::Hash(Hasher::new(hash), MessageCopy::new(self.shows_message))
            }
            None => BufferedData::Data(Wiped::default()),
        });
        let all = match gathered {
            BufferedData::Hash(hasher, copy) => {
                hasher.update(data);
                copy.update(data);
                return Ok(());
            }
            BufferedData::Data(all) => all,
        };
        if !self.in_parts {
            if data.len() > DATA_BYTES_MAX - all.len() {
                return Err(Ckr::too_long(CKR_DATA_LEN_RANGE, DATA_BYTES_MAX));
            }
            all.append(data);
            return Ok(());
        }
        let mut all = std::mem::take(all);
        let mut rest = data;
        while all.len() + rest.len() > DATA_BYTES_MAX {
            let (now, later) = rest.split_at(DATA_BYTES_MAX - all.len());
            all.append(now);
            rest = later;
            // The last request has a whole part at least. The message that takes the others wipes them.
            let (now, kept) = all.split_at(DATA_BYTES_MAX - MAC_PART_BYTES);
            let part = self.part(now.to_vec(), false, Vec::new());
            all = Wiped::from(kept.to_vec());
            let answer = session.hsm().call_as(part);
            self.state = key_info::used(session, self.key, answer)?;
        }
        all.append(rest);
        self.gathered = Some(BufferedData::Data(all));
        Ok(())
    }

    /// The request for one part of a MAC.
    fn part(&mut self, data: Vec<u8>, last: bool, signature: Vec<u8>) -> Operation {
        Operation::MacPart(MacPart {
            handle: self.key,
            mechanism: Some(self.mechanism()),
            state: std::mem::take(&mut self.state),
            data,
            last,
            verify: self.verifies,
            signature,
        })
    }

    /// The request to sign a payload, or to verify `signature`.
    pub(crate) fn request(&mut self, payload: Payload, signature: Option<Vec<u8>>) -> Operation {
        let Payload { mut data, prehashed } = payload;
        // The message that takes it wipes it.
        let data = std::mem::take(&mut *data);
        if !self.state.is_empty() {
            return self.part(data, true, signature.unwrap_or_default());
        }
        let (handle, mechanism) = (self.key, Some(self.mechanism()));
        match signature {
            None => Operation::Sign(Sign { handle, mechanism, data, prehashed }),
            Some(signature) => {
                Operation::Verify(Verify { handle, mechanism, data, prehashed, signature })
            }
        }
    }

    /// Refuses a single-part call after an Update (PKCS#11 2.40, section 5.11, C_Sign: "cannot be used to terminate a
    /// multi-part operation").
    fn not_in_parts(&self) -> Result<()> {
        if self.gathered.is_some() { Err(Ckr(CKR_OPERATION_ACTIVE)) } else { Ok(()) }
    }

    /// All the data in one piece, for the HSM.
    pub(crate) fn whole(
        &mut self,
        session: &Session<'_>,
        data: InputBuffer<'_>,
    ) -> Result<Payload> {
        self.not_in_parts()?;
        self.state.clear();
        if (self.in_parts && data.len() > DATA_BYTES_MAX)
            || (self.shows_message && self.local_hash().is_some())
        {
            self.update(session, data.bytes())?;
            return Ok(self.pieces());
        }
        Ok(match self.local_hash() {
            Some(hash) => Payload { data: hash.digest(data.bytes()).into(), prehashed: true },
            None => Payload {
                data: data.at_most(DATA_BYTES_MAX, CKR_DATA_LEN_RANGE)?.to_vec().into(),
                prehashed: false,
            },
        })
    }

    /// Forgets the data that came in pieces.
    pub(crate) fn forget(&mut self) {
        self.gathered = None;
        self.state.clear();
    }

    /// The data that came in pieces, for the HSM.
    pub(crate) fn pieces(&mut self) -> Payload {
        match (self.gathered.take(), self.local_hash()) {
            (Some(BufferedData::Hash(hasher, copy)), _) => match copy.message() {
                Some(message) => Payload { data: message.to_vec().into(), prehashed: false },
                None => Payload { data: hasher.finish().into(), prehashed: true },
            },
            (Some(BufferedData::Data(data)), _) => Payload { data, prehashed: false },
            (None, Some(hash)) => Payload { data: hash.digest(&[]).into(), prehashed: true },
            (None, None) => Payload { data: Wiped::default(), prehashed: false },
        }
    }
}

/// C_SignInit.
pub(crate) fn init(
    session: &Session<'_>,
    given: Option<Mechanism<'_>>,
    key: CK_OBJECT_HANDLE,
) -> Result<()> {
    let place = &mut session.operations().sign;
    operation::init(place, given, |given| SignOperation::begin(session, given, key, CKF_SIGN))
}

/// C_Sign.
pub(crate) fn sign(
    session: &Session<'_>,
    data: InputBuffer<'_>,
    output: &mut OutputBuffer<'_>,
) -> Result<()> {
    operation::step(&mut session.operations().sign, |sign| {
        sign.not_in_parts()?;
        if !output.announce(sign.signature_length())? {
            return Ok(StepOutcome::GoesOn);
        }
        operation::pin_given(sign.waits_for_pin)?;
        let payload = sign.whole(session, data)?;
        complete(session, sign, payload, output)
    })
}

/// C_SignUpdate.
pub(crate) fn update(session: &Session<'_>, data: InputBuffer<'_>) -> Result<()> {
    take(session, &mut session.operations().sign, data.bytes())
}

/// C_SignUpdate and C_VerifyUpdate, with the session's operations locked.
pub(crate) fn take(
    session: &Session<'_>,
    place: &mut Option<SignOperation>,
    data: &[u8],
) -> Result<()> {
    operation::step(place, |signing| {
        operation::pin_given(signing.waits_for_pin)?;
        signing.update(session, data)?;
        Ok(StepOutcome::GoesOn)
    })
}

/// C_SignFinal.
pub(crate) fn finish(session: &Session<'_>, output: &mut OutputBuffer<'_>) -> Result<()> {
    operation::step(&mut session.operations().sign, |sign| {
        if !output.announce(sign.signature_length())? {
            return Ok(StepOutcome::GoesOn);
        }
        operation::pin_given(sign.waits_for_pin)?;
        let payload = sign.pieces();
        complete(session, sign, payload, output)
    })
}

pub(crate) fn complete(
    session: &Session<'_>,
    sign: &mut SignOperation,
    payload: Payload,
    output: &mut OutputBuffer<'_>,
) -> Result<StepOutcome> {
    let request = sign.request(payload, None);
    let answer = session.hsm().call_as::<Vec<u8>>(request);
    let signature = key_info::used(session, sign.key, answer)?;
    output.write(&signature)?;
    Ok(StepOutcome::Done)
}
