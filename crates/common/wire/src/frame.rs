//! Framing: four bytes of length, big-endian, then that many bytes of one protobuf message.

use std::io::{self, Read, Write};

pub use crate::frame_message::FrameMessage;
use crate::wipe::Wiped;

/// Bytes of a frame's header.
pub const HEADER_BYTES: usize = 4;
/// No frame begins with this byte. To a token directory's process, it begins a connection that passes sockets instead.
pub const CONNECTOR_BYTE: u8 = 0xff;
/// The capacity that a buffer keeps between frames, enough for a batch. A larger one shrinks again.
pub const BYTES_KEPT: usize = 128 * 1024;

/// Why a frame could not be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FrameError {
    /// The connection ended or failed.
    #[error("connection: {0}")]
    Io(#[from] io::Error),
    /// The peer closed the connection between two frames.
    #[error("the peer closed the connection")]
    Closed,
    /// The peer announced, or the caller gave, more than the limit.
    #[error("a frame of {bytes} bytes is over the limit of {limit}")]
    TooLong {
        /// The announced length.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// The payload is not a message of this port.
    #[error("not a valid message: {0}")]
    Malformed(#[from] prost::DecodeError),
}

/// The payload's length that a header announces.
///
/// # Errors
/// [`FrameError::TooLong`] if it is over `limit`.
pub fn payload_length(header: [u8; HEADER_BYTES], limit: usize) -> Result<usize, FrameError> {
    let bytes = u32::from_be_bytes(header) as usize;
    if bytes > limit {
        return Err(FrameError::TooLong { bytes, limit });
    }
    Ok(bytes)
}

/// Encodes `message` into `buffer` as one frame, replacing its content.
///
/// # Errors
/// [`FrameError::TooLong`] if the message is over `limit`.
pub fn encode<M: FrameMessage>(
    message: &M,
    buffer: &mut Vec<u8>,
    limit: usize,
) -> Result<(), FrameError> {
    buffer.clear();
    append(message, buffer, limit, Vec::reserve)
}

/// The header for a payload of this length.
pub(crate) fn header(bytes: usize, limit: usize) -> Result<[u8; HEADER_BYTES], FrameError> {
    let length = u32::try_from(bytes).ok().filter(|_| bytes <= limit);
    length.map(u32::to_be_bytes).ok_or(FrameError::TooLong { bytes, limit })
}

pub(crate) fn append<M: FrameMessage>(
    message: &M,
    buffer: &mut Vec<u8>,
    limit: usize,
    reserve: impl FnOnce(&mut Vec<u8>, usize),
) -> Result<(), FrameError> {
    let bytes = message.payload_len();
    let header = header(bytes, limit)?;
    reserve(buffer, HEADER_BYTES + bytes);
    buffer.extend_from_slice(&header);
    message.encode_payload(buffer);
    Ok(())
}

/// Writes `message` as one frame.
///
/// # Errors
/// [`FrameError::TooLong`] or the stream's error.
pub fn write<M: FrameMessage>(
    stream: &mut impl Write,
    message: &M,
    limit: usize,
) -> Result<(), FrameError> {
    let mut frame = Wiped::default();
    encode(message, &mut frame, limit)?;
    stream.write_all(&frame)?;
    Ok(stream.flush()?)
}

/// Reads one frame's payload into `buffer`, replacing its content.
///
/// # Errors
/// [`FrameError::Closed`] if the stream ends before a frame begins, [`FrameError::TooLong`] before any memory is taken
/// for a payload over `limit`, or the stream's error.
pub fn read_payload(
    stream: &mut impl Read,
    buffer: &mut Vec<u8>,
    limit: usize,
) -> Result<(), FrameError> {
    let mut header = [0; HEADER_BYTES];
    let mut got = 0;
    while got < HEADER_BYTES {
        match stream.read(&mut header[got..]) {
            Ok(0) if got == 0 => return Err(FrameError::Closed),
            Ok(0) => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
            Ok(n) => got += n,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e.into()),
        }
    }
    let bytes = payload_length(header, limit)?;
    buffer.clear();
    buffer.resize(bytes, 0);
    stream.read_exact(buffer)?;
    Ok(())
}

/// Reads one message.
///
/// # Errors
/// As [`read_payload`], and [`FrameError::Malformed`].
pub fn read<M: FrameMessage>(stream: &mut impl Read, limit: usize) -> Result<M, FrameError> {
    let mut buffer = Wiped::default();
    read_payload(stream, &mut buffer, limit)?;
    let length = buffer.len();
    Ok(M::decode_payload(&mut buffer, 0..length)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::{Operation, Ping, Request};

    #[test]
    fn a_message_survives_the_frame() {
        let sent = Request {
            sequence: 7,
            operation: Some(Operation::Ping(Ping {})),
            ..Request::default()
        };
        let mut bytes = Vec::new();
        write(&mut bytes, &sent, 1024).unwrap();
        let read: Request = read(&mut bytes.as_slice(), 1024).unwrap();
        assert_eq!(read.sequence, 7);
        assert!(matches!(read.operation, Some(Operation::Ping(_))));
    }

    #[test]
    fn an_announced_length_over_the_limit_takes_no_memory() {
        let mut buffer = Vec::new();
        let error = read_payload(&mut [0xff; 8].as_slice(), &mut buffer, 1024).unwrap_err();
        assert!(matches!(error, FrameError::TooLong { bytes: 0xffff_ffff, limit: 1024 }));
        assert_eq!(buffer.capacity(), 0);
    }

    #[test]
    fn a_stream_cut_inside_a_frame_is_no_clean_close() {
        let error = read::<Request>(&mut [0, 0, 0, 9, 1].as_slice(), 1024).unwrap_err();
        assert!(matches!(error, FrameError::Io(_)));
        let error = read::<Request>(&mut [0u8; 0].as_slice(), 1024).unwrap_err();
        assert!(matches!(error, FrameError::Closed));
    }
}
