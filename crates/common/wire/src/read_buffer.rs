//! The plaintext of one connection, cut into frames, and never left behind in memory.
//!
//! A frame may hold a password or a message to decrypt. So the buffer is overwritten as soon as a
//! frame is done with, and never grows by a silent copy that would leave its old bytes on the heap.

use std::io::{self, Read};

use crate::frame::{self, BYTES_KEPT, FrameError, FrameMessage, HEADER_BYTES};
use crate::wipe::{Wiped, wipe};

/// The least room for one read.
const READ_BYTES_MIN: usize = 4096;
/// Room for a batch of long requests, with the headers and tags of its TLS records.
const CIPHERTEXT_BYTES_MAX: usize = 84 * 1024;

/// Received bytes that are not yet handled.
#[derive(Default)]
pub struct ReadBuffer {
    /// Zero outside `start..end`.
    bytes: Wiped,
    /// Where the first frame begins.
    start: usize,
    end: usize,
}

impl ReadBuffer {
    /// Appends received bytes.
    pub fn extend(&mut self, plaintext: &[u8]) {
        self.reserve(plaintext.len())[..plaintext.len()].copy_from_slice(plaintext);
        self.end += plaintext.len();
    }

    /// Reads once from a stream that carries plaintext, without a copy. Returns the number of bytes.
    ///
    /// # Errors
    /// The stream's.
    pub fn read_from(&mut self, mut stream: impl Read) -> io::Result<usize> {
        let bytes = stream.read(self.reserve(READ_BYTES_MIN))?;
        self.end += bytes;
        Ok(bytes)
    }

    /// The free space, which has at least `more` bytes. The buffer grows until a batch fits, because each partial
    /// frame would otherwise be moved to the front.
    fn reserve(&mut self, more: usize) -> &mut [u8] {
        let (size, waiting) = (self.bytes.len(), self.end - self.start);
        if size - self.end < more {
            if size < BYTES_KEPT.max(waiting + more) {
                let size = (waiting + more).max(size + 1).next_power_of_two();
                let old = std::mem::replace(&mut self.bytes, vec![0; size].into());
                self.bytes[..waiting].copy_from_slice(&old[self.start..self.end]);
            } else {
                self.bytes.copy_within(self.start..self.end, 0);
                wipe(&mut self.bytes[waiting.max(self.start)..self.end]);
            }
            (self.start, self.end) = (0, waiting);
        }
        &mut self.bytes[self.end..]
    }

    /// Whether nothing waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.start == self.end
    }

    /// The payload of the first frame, `None` while it is not whole.
    ///
    /// # Errors
    /// [`FrameError::TooLong`] as soon as the header says so.
    pub fn payload(&self, limit: usize) -> Result<Option<&[u8]>, FrameError> {
        let Some((header, rest)) = self.bytes[self.start..self.end].split_first_chunk() else {
            return Ok(None);
        };
        Ok(rest.get(..frame::payload_length(*header, limit)?))
    }

    /// Takes the first frame's message, `None` while it is not whole.
    ///
    /// # Errors
    /// As [`ReadBuffer::payload`]. After [`FrameError::Malformed`] you can go on with the next frame.
    pub fn message<M: FrameMessage>(&mut self, limit: usize) -> Result<Option<M>, FrameError> {
        let Some(length) = self.payload(limit)?.map(<[u8]>::len) else { return Ok(None) };
        let from = self.start + HEADER_BYTES;
        let message = M::decode_payload(&mut self.bytes, from..from + length);
        self.consume(length);
        Ok(Some(message?))
    }

    /// Forgets the first frame, whose payload had `length` bytes.
    pub fn consume(&mut self, length: usize) {
        let end = (self.start + HEADER_BYTES + length).min(self.end);
        wipe(&mut self.bytes[self.start..end]);
        self.start = end;
        if self.is_empty() {
            (self.start, self.end) = (0, 0);
            self.bytes.truncate(BYTES_KEPT);
            self.bytes.shrink_to(BYTES_KEPT);
        }
    }
}

/// Room for one read of TLS records; rustls itself would read 4 KiB at a time. It grows while reads fill it.
#[derive(Default)]
pub struct CiphertextBuffer {
    bytes: Vec<u8>,
    filled: usize,
}

impl CiphertextBuffer {
    /// Reads once. The result is empty at the end of the stream.
    ///
    /// # Errors
    /// The stream's.
    pub fn read_from(&mut self, mut stream: impl Read) -> io::Result<&[u8]> {
        if self.filled == self.bytes.len() {
            self.bytes.resize((2 * self.filled).clamp(READ_BYTES_MIN, CIPHERTEXT_BYTES_MAX), 0);
        }
        self.filled = stream.read(&mut self.bytes)?;
        Ok(&self.bytes[..self.filled])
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
            assert!(buffer.is_empty());
        }
    }

    #[test]
    fn a_message_is_overwritten_where_it_arrived() {
        let sent = crate::message::Data { data: b"canary".to_vec() };
        let frame = framed(&sent.to_payload());
        let mut buffer = ReadBuffer::default();
        buffer.extend(&[&frame[..], &[9]].concat());
        let place = buffer.bytes.as_ptr();
        assert_eq!(buffer.message(100).unwrap(), Some(sent));
        assert_eq!(buffer.bytes.as_ptr(), place);
        assert_eq!(buffer.bytes[..=frame.len()], [vec![0; frame.len()], vec![9]].concat());
    }

    #[test]
    fn endless_stream_is_wiped_and_takes_bounded_memory() {
        let payloads: Vec<_> = (1..=200).map(|n| vec![n; 16_000 + usize::from(n)]).collect();
        let stream: Vec<u8> = payloads.iter().flat_map(|payload| framed(payload)).collect();
        let (mut buffer, mut stream, mut got) = (ReadBuffer::default(), &stream[..], Vec::new());
        while buffer.read_from(&mut stream).unwrap() > 0 {
            while let Some(payload) = buffer.payload(20_000).unwrap().map(<[u8]>::to_vec) {
                buffer.consume(payload.len());
                got.push(payload);
            }
            let mut unused = buffer.bytes[..buffer.start].iter().chain(&buffer.bytes[buffer.end..]);
            assert!(unused.all(|byte| *byte == 0) && buffer.bytes.capacity() <= BYTES_KEPT);
        }
        assert!(got == payloads);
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
