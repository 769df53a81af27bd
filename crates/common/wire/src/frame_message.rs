//! The messages that fill a frame, each with its encoder and decoder.
//!
//! prost's functions are generic or inline, so each crate that calls them compiles the code of all nested messages again:
//! about 200 kB for a [`Request`]. The functions of [`FrameMessage`] are compiled once, with this crate.

use std::ops::Range;

use prost::bytes::Bytes;
use prost::{DecodeError, Message};

use crate::admin::{AdminReply, AdminRequest};
use crate::greeting::Greeting;
use crate::message::{Operation, Reply, Request};
use crate::peer::{PeerReply, PeerRequest};
use crate::wipe::Wiped;

/// A message of port 2223, 2224 or 2225. Outside this crate, use these functions instead of prost's.
pub trait FrameMessage: Sized {
    /// The length of its encoding.
    fn payload_len(&self) -> usize;

    /// Appends its encoding.
    fn encode_payload(&self, buffer: &mut Vec<u8>);

    /// Decodes that part of the buffer, and leaves the buffer as it was.
    ///
    /// # Errors
    /// It is not such a message.
    fn decode_payload(buffer: &mut Vec<u8>, range: Range<usize>) -> Result<Self, DecodeError>;

    /// Its encoding.
    fn to_payload(&self) -> Vec<u8> {
        let mut payload = Vec::with_capacity(self.payload_len());
        self.encode_payload(&mut payload);
        payload
    }

    /// Decodes a copy of the bytes, which it wipes.
    ///
    /// # Errors
    /// They are not such a message.
    fn from_payload(payload: &[u8]) -> Result<Self, DecodeError> {
        Self::decode_payload(&mut Wiped::from(payload.to_vec()), 0..payload.len())
    }
}

impl Operation {
    /// The encoding of a [`Request`] that has only this operation.
    #[must_use]
    pub fn to_request_payload(&self) -> Wiped {
        let mut payload = Wiped::with_capacity(self.encoded_len());
        self.encode(&mut *payload);
        payload
    }
}

fn decode<M: Message + Default>(
    buffer: &mut Vec<u8>,
    range: Range<usize>,
) -> Result<M, DecodeError> {
    // From a slice, prost copies each byte field twice and does not wipe the first copy. From `Bytes` it copies once.
    // Neither conversion moves the buffer.
    let bytes = Bytes::from(std::mem::take(buffer));
    let message = M::decode(bytes.slice(range));
    *buffer = bytes.into();
    message
}

macro_rules! impl_frame_message {
    ($($message:ty),+) => {$(
        impl FrameMessage for $message {
            fn payload_len(&self) -> usize {
                self.encoded_len()
            }

            fn encode_payload(&self, buffer: &mut Vec<u8>) {
                // `encode` would compute the length again.
                self.encode_raw(buffer);
            }

            fn decode_payload(buffer: &mut Vec<u8>, range: Range<usize>) -> Result<Self, DecodeError> {
                decode(buffer, range)
            }
        }
    )+};
}

impl_frame_message!(Request, Reply, AdminRequest, AdminReply, Greeting, PeerRequest, PeerReply);
#[cfg(test)]
impl_frame_message!(crate::message::Data);
