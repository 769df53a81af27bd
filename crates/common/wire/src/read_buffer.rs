//! The plaintext of one connection, cut into frames, and never left behind in memory.
//!
//! A frame may hold a password or a message to decrypt. So the buffer is overwritten as soon as a
//! frame is done with, and never grows by a silent copy that would leave its old bytes on the heap.

use prost::Message;
use prost::bytes::Bytes;

use crate::frame::{self, BYTES_KEPT, FrameError, HEADER_BYTES};
use crate::wipe::{Wiped, wipe};

/// Received bytes that are not yet handled.
#[derive(Default)]
pub struct ReadBuffer {
    bytes: Wiped,
    /// Where the first frame begins. The bytes before it are zero.
    start: usize,
}

impl ReadBuffer {
    /// Appends received bytes.
    pub fn extend(&mut self, plaintext: &[u8]) {
        if self.start > 0 {
            let rest = self.bytes.len() - self.start;
            self.bytes.copy_within(self.start.., 0);
            wipe(&mut self.bytes[rest.max(self.start)..]);
            self.bytes.truncate(rest);
            self.start = 0;
        }
        self.bytes.append(plaintext);
    }

    /// Whether nothing waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The payload of the first frame, `None` while it is not whole.
    ///
    /// # Errors
    /// [`FrameError::TooLong`] as soon as the header says so.
    pub fn payload(&self, limit: usize) -> Result<Option<&[u8]>, FrameError> {
        let Some((header, rest)) = self.bytes[self.start..].split_first_chunk() else {
            return Ok(None);
        };
        Ok(rest.get(..frame::payload_length(*header, limit)?))
    }

    /// Takes the first frame's message, `None` while it is not whole.
    ///
    /// # Errors
    /// As [`ReadBuffer::payload`]. After [`FrameError::Malformed`] you can go on with the next frame.
    pub fn message<M: Message + Default>(&mut self, limit: usize) -> Result<Option<M>, FrameError> {
        let Some(length) = self.payload(limit)?.map(<[u8]>::len) else { return Ok(None) };
        let from = self.start + HEADER_BYTES;
        // From a slice, prost copies each byte field twice and does not wipe the first copy. From `Bytes` it copies
        // once. Neither conversion moves the buffer.
        let bytes = Bytes::from(std::mem::take(&mut *self.bytes));
        let message = M::decode(bytes.slice(from..from + length));
        *self.bytes = bytes.into();
        self.consume(length);
        Ok(Some(message?))
    }

    /// Forgets the first frame, whose payload had `length` bytes.
    pub fn consume(&mut self, length: usize) {
        let end = (self.start + HEADER_BYTES + length).min(self.bytes.len());
        wipe(&mut self.bytes[self.start..end]);
        self.start = end;
        if end == self.bytes.len() {
            self.start = 0;
            self.bytes.clear();
            self.bytes.shrink_to(BYTES_KEPT);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn framed(payload: &[u8]) -> Vec<u8> {
        [&u32::try_from(payload.len()).unwrap().to_be_bytes()[..], payload].concat()
    }

    #[test]
    fn frames_come_out_whole_however_they_arrive() {
        let sent = [framed(b"one"), framed(b""), framed(&[7; 70_000])].concat();
        for step in [1, 3, 4096, sent.len()] {
            let mut buffer = ReadBuffer::default();
            let mut got = Vec::new();
            for piece in sent.chunks(step) {
                buffer.extend(piece);
                while let Some(payload) = buffer.payload(100_000).unwrap() {
                    got.push(payload.to_vec());
                    let length = payload.len();
                    buffer.consume(length);
                }
            }
            assert_eq!(got, [b"one".to_vec(), Vec::new(), vec![7; 70_000]]);
            assert!(buffer.bytes.is_empty());
        }
    }

    #[test]
    fn a_message_is_overwritten_where_it_arrived() {
        let sent = crate::message::Data { data: b"canary".to_vec() };
        let frame = framed(&sent.encode_to_vec());
        let mut buffer = ReadBuffer::default();
        buffer.extend(&[&frame[..], &[9]].concat());
        let place = buffer.bytes.as_ptr();
        assert_eq!(buffer.message(100).unwrap(), Some(sent));
        assert_eq!(buffer.bytes.as_ptr(), place);
        assert_eq!(*buffer.bytes, [vec![0; frame.len()], vec![9]].concat());
    }

    #[test]
    fn a_header_over_the_limit_is_refused_before_the_payload_comes() {
        let mut buffer = ReadBuffer::default();
        buffer.extend(&[0, 1, 0, 1]);
        assert!(matches!(
            buffer.payload(65_536),
            Err(FrameError::TooLong { bytes: 65_537, limit: 65_536 })
        ));
    }

    #[test]
    fn memory_of_a_large_frame_is_given_back() {
        let mut buffer = ReadBuffer::default();
        buffer.extend(&framed(&vec![1; 1_000_000]));
        buffer.consume(1_000_000);
        assert!(buffer.bytes.capacity() <= BYTES_KEPT);
    }
}
