//! A connection's frames on their way out. They leave in one gathered write, and are wiped.
//!
//! The long data of an encryption or decryption is not copied into the buffer. Protobuf allows fields in any order, so
//! the data comes last in its frame, and is written from where it lies.
//!
//! Four copies of ours remain in a round trip, because a message owns its data and a batch arrives in one buffer. TLS adds
//! eight. rustls's unbuffered interface copies too, and lacks the exporter that binds a login to its connection.

use std::io::IoSlice;
use std::mem;
use std::sync::Arc;

use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};

use crate::frame::{self, BYTES_KEPT, FrameError, FrameMessage, HEADER_BYTES};
use crate::message::{Operation, Outcome, Reply, Request};
use crate::wipe::{Wiped, reserve_wiping, wipe};

/// Shorter data is cheaper to copy.
const LONG_DATA_BYTES: usize = 4096;

/// The field numbers on the way to the data: of the operation or outcome, and within it.
type DataPath = [u32; 2];

const ENCRYPT: DataPath = [31, 3];
const DECRYPT: DataPath = [32, 3];
const ENCRYPTED: DataPath = [31, 1];
const DECRYPTED: DataPath = [21, 1];

/// Frames that wait to be sent.
#[derive(Default)]
pub struct WriteBuffer {
    bytes: Wiped,
    /// Each with the offset in `bytes` at which it belongs.
    long_data: Vec<(usize, Arc<Wiped>)>,
}

impl WriteBuffer {
    /// The length of all frames that wait.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes.len() + self.long_data.iter().map(|(_, data)| data.len()).sum::<usize>()
    }

    /// Adds a copy of `message` as one frame.
    ///
    /// # Errors
    /// [`FrameError::TooLong`], and then nothing was added.
    pub fn push<M: FrameMessage>(&mut self, message: &M, limit: usize) -> Result<(), FrameError> {
        frame::append(message, &mut self.bytes, limit, reserve_wiping)
    }

    /// Adds a request. It has its long data back once the guard is dropped, which is free after the flush.
    ///
    /// # Errors
    /// As [`WriteBuffer::push`].
    pub fn push_request<'a>(
        &mut self,
        request: &'a mut Request,
        limit: usize,
    ) -> Result<RequestDataGuard<'a>, FrameError> {
        let data = data_of(request).and_then(take_if_long);
        let guard = RequestDataGuard { request, data };
        let Some(data) = guard.data.clone() else {
            return self.push(guard.request, limit).map(|()| guard);
        };
        let operation = guard.request.operation.take();
        let pushed = match &operation {
            Some(Operation::Encrypt(it)) => {
                self.push_parts(guard.request, it, ENCRYPT, data, limit)
            }
            Some(Operation::Decrypt(it)) => {
                self.push_parts(guard.request, it, DECRYPT, data, limit)
            }
            _ => unreachable!("`data_of` knows no other operation"),
        };
        guard.request.operation = operation;
        pushed.map(|()| guard)
    }

    /// Adds a reply.
    ///
    /// # Errors
    /// As [`WriteBuffer::push`].
    pub fn push_reply(&mut self, mut reply: Reply, limit: usize) -> Result<(), FrameError> {
        match &mut reply.outcome {
            Some(Outcome::Encrypted(it)) => {
                if let Some(data) = take_if_long(&mut it.data) {
                    let inner = mem::take(it);
                    reply.outcome = None;
                    return self.push_parts(&reply, &inner, ENCRYPTED, data, limit);
                }
            }
            Some(Outcome::Data(it)) => {
                if let Some(data) = take_if_long(&mut it.data) {
                    let inner = mem::take(it);
                    reply.outcome = None;
                    return self.push_parts(&reply, &inner, DECRYPTED, data, limit);
                }
            }
            _ => {}
        }
        self.push(&reply, limit)
    }

    /// Adds one frame: `outer`, then `inner` as its last field, then `data` as the last field of that.
    fn push_parts(
        &mut self,
        outer: &impl FrameMessage,
        inner: &impl Message,
        [inner_tag, data_tag]: DataPath,
        data: Arc<Wiped>,
        limit: usize,
    ) -> Result<(), FrameError> {
        let field_bytes =
            |tag, bytes: usize| key_len(tag) + encoded_len_varint(bytes as u64) + bytes;
        let inner_bytes = inner.encoded_len() + field_bytes(data_tag, data.len());
        let payload_bytes = outer.payload_len() + field_bytes(inner_tag, inner_bytes);
        let header = frame::header(payload_bytes, limit)?;
        let buffer = &mut *self.bytes;
        reserve_wiping(buffer, HEADER_BYTES + payload_bytes - data.len());
        buffer.extend_from_slice(&header);
        outer.encode_payload(buffer);
        begin_field(inner_tag, inner_bytes, buffer);
        inner.encode_raw(buffer);
        begin_field(data_tag, data.len(), buffer);
        self.long_data.push((buffer.len(), data));
        Ok(())
    }

    /// Hands the frames to `send`, if there are any, and wipes them.
    ///
    /// # Errors
    /// Those of `send`.
    pub fn flush<E>(
        &mut self,
        send: impl FnOnce(&mut [IoSlice<'_>]) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.bytes.is_empty() {
            return Ok(());
        }
        let sent = if self.long_data.is_empty() {
            send(&mut [IoSlice::new(&self.bytes)])
        } else {
            send(&mut self.slices())
        };
        self.long_data.clear();
        wipe(&mut self.bytes);
        self.bytes.clear();
        self.bytes.shrink_to(BYTES_KEPT);
        sent
    }

    fn slices(&self) -> Vec<IoSlice<'_>> {
        let (mut slices, mut from) = (Vec::with_capacity(2 * self.long_data.len() + 1), 0);
        for (offset, data) in &self.long_data {
            slices.extend([IoSlice::new(&self.bytes[from..*offset]), IoSlice::new(data)]);
            from = *offset;
        }
        slices.push(IoSlice::new(&self.bytes[from..]));
        slices
    }
}

/// Returns a request's long data to it when dropped, so that the request can be sent again.
pub struct RequestDataGuard<'a> {
    request: &'a mut Request,
    data: Option<Arc<Wiped>>,
}

impl Drop for RequestDataGuard<'_> {
    fn drop(&mut self) {
        if let Some(data) = self.data.take()
            && let Some(field) = data_of(self.request)
        {
            *field = Arc::try_unwrap(data)
                .map_or_else(|unsent| unsent.to_vec(), |mut data| mem::take(&mut *data));
        }
    }
}

fn data_of(request: &mut Request) -> Option<&mut Vec<u8>> {
    match request.operation.as_mut()? {
        Operation::Encrypt(it) => Some(&mut it.data),
        Operation::Decrypt(it) => Some(&mut it.data),
        _ => None,
    }
}

fn take_if_long(data: &mut Vec<u8>) -> Option<Arc<Wiped>> {
    (data.len() >= LONG_DATA_BYTES).then(|| Arc::new(mem::take(data).into()))
}

fn begin_field(tag: u32, bytes: usize, buffer: &mut Vec<u8>) {
    encode_key(tag, WireType::LengthDelimited, buffer);
    encode_varint(bytes as u64, buffer);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::{Data, Decrypt, Encrypt, EncryptedReply, Mechanism};

    /// Around the threshold, and around the lengths at which a varint grows.
    const LENGTHS: [usize; 7] = [0, 4095, 4096, 16_370, 16_383, 16_384, 1];

    fn requests(bytes: usize) -> [Request; 2] {
        let mechanism = || Some(Mechanism { kind: 0x1087, parameter: None });
        [
            Operation::Encrypt(Encrypt { handle: 5, mechanism: mechanism(), data: vec![1; bytes] }),
            Operation::Decrypt(Decrypt { handle: 6, mechanism: mechanism(), data: vec![2; bytes] }),
        ]
        .map(|it| Request { sequence: 9, operation: Some(it), ..Request::default() })
    }

    fn replies(bytes: usize) -> [Reply; 2] {
        [
            Outcome::Encrypted(EncryptedReply { data: vec![3; bytes], iv: vec![4; 12] }),
            Outcome::Data(Data { data: vec![5; bytes] }),
        ]
        .map(|it| Reply {
            sequence: 9,
            short: true,
            outcome: Some(it),
            ..Reply::default()
        })
    }

    fn flushed<M: FrameMessage>(outgoing: &mut WriteBuffer) -> Vec<M> {
        let announced = outgoing.bytes();
        let sent = outgoing.flush(|slices| Err(slices.iter().flat_map(|it| it.to_vec()).collect()));
        let sent: Vec<u8> = sent.unwrap_err();
        assert_eq!((sent.len(), outgoing.bytes()), (announced, 0));
        let mut rest = &sent[..];
        std::iter::from_fn(|| {
            (!rest.is_empty()).then(|| frame::read(&mut rest, usize::MAX).unwrap())
        })
        .collect()
    }

    #[test]
    fn long_and_short_messages_decode_unchanged() {
        let mut outgoing = WriteBuffer::default();
        let mut sent: Vec<_> = LENGTHS.into_iter().flat_map(requests).collect();
        for request in &mut sent {
            outgoing.push_request(request, usize::MAX).unwrap();
        }
        assert!(flushed::<Request>(&mut outgoing) == sent);
        assert!(sent.into_iter().eq(LENGTHS.into_iter().flat_map(requests)));

        let sent = || LENGTHS.into_iter().flat_map(replies);
        sent().for_each(|reply| outgoing.push_reply(reply, usize::MAX).unwrap());
        assert!(flushed::<Reply>(&mut outgoing).into_iter().eq(sent()));
    }

    #[test]
    fn long_data_is_sent_and_returned_without_a_copy() {
        let ([mut request, _], mut outgoing) = (requests(16_384), WriteBuffer::default());
        let address = data_of(&mut request).unwrap().as_ptr();
        let guard = outgoing.push_request(&mut request, usize::MAX).unwrap();
        assert_eq!(outgoing.flush(|slices| Err(slices[1].as_ptr())), Err(address));
        drop(guard);
        assert_eq!(data_of(&mut request).unwrap().as_ptr(), address);
    }

    #[test]
    fn request_over_the_limit_adds_nothing_and_stays_whole() {
        let ([mut request, _], mut outgoing) = (requests(16_384), WriteBuffer::default());
        let bytes = request.encoded_len();
        assert!(outgoing.push_request(&mut request, bytes - 1).is_err());
        assert!(outgoing.bytes() == 0 && request == requests(16_384)[0]);
        assert!(outgoing.push_request(&mut request, bytes).is_ok());
    }

    #[test]
    fn large_buffer_shrinks_after_the_flush() {
        let (message, mut outgoing) = (Data { data: vec![7; BYTES_KEPT] }, WriteBuffer::default());
        outgoing.push(&message, usize::MAX).unwrap();
        assert_eq!(flushed::<Data>(&mut outgoing), [message]);
        assert!(outgoing.bytes.capacity() <= BYTES_KEPT);
    }
}
