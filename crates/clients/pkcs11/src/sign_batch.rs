//! Many signatures from one thread: the functions of `include/strongroom_pkcs11.h`.

use std::os::fd::{AsFd, AsRawFd, RawFd};

use cryptoki_sys::*;
use strongroom_client::{FromOutcome, Pipeline, PipelineReply, UnexpectedReply};
use strongroom_wire::limits::DATA_BYTES_MAX;

use crate::abi::mechanism::Mechanism;
use crate::abi::raw::{InputBuffer, OutputBuffer};
use crate::error::{Ckr, Result};
use crate::hsm::key_handle;
use crate::lock::lock;
use crate::operation;
use crate::session::Session;
use crate::sign::SignOperation;

/// The most open requests of a session, and of a batch.
const OPEN_MAX: usize = 4096;

/// One signature of a batch, or the reason why it has none.
pub(crate) type BatchResult<'a> = Result<(InputBuffer<'a>, OutputBuffer<'a>)>;

/// A session's open requests.
#[derive(Default)]
pub(crate) struct SessionPipelines {
    /// Of SR_SignBatch. It is empty between two calls.
    batch: Option<Pipeline>,
    submitted: Option<Pipeline>,
    /// A signature that the caller had no room for, with its tag.
    kept: Option<(u64, Vec<u8>)>,
}

/// A key and a mechanism in a session.
pub(crate) struct BatchSigner<'a> {
    session: &'a Session<'a>,
    signing: SignOperation,
}

impl<'a> BatchSigner<'a> {
    pub(crate) fn new(
        session: &'a Session<'a>,
        given: Option<Mechanism<'_>>,
        key: CK_OBJECT_HANDLE,
    ) -> Result<Self> {
        let given = given.ok_or(Ckr(CKR_ARGUMENTS_BAD))?;
        let signing = SignOperation::begin(session, &given, key, CKF_SIGN)?;
        // CKA_ALWAYS_AUTHENTICATE wants the PIN for each signature.
        operation::pin_given(signing.waits_for_pin)?;
        Ok(Self { session, signing })
    }

    /// SR_SignBatch.
    pub(crate) fn batch(mut self, items: &mut [BatchResult<'_>]) -> Result<()> {
        // An error drops the pipeline, so that no answer reaches a later batch.
        let mut place = lock(&self.session.pipelines).batch.take();
        let pipeline = opened(&mut place, self.session)?;
        let mut next = 0;
        loop {
            while next < items.len() && pipeline.open() < OPEN_MAX {
                attempt(&mut items[next], |data, output| {
                    let wanted = output.announce(self.signing.signature_length())?;
                    if wanted { self.push(pipeline, next as u64, data) } else { Ok(()) }
                });
                next += 1;
            }
            let Some((index, signature)) = pipeline.poll(true)?.map(signature_of) else { break };
            attempt(&mut items[index as usize], |_, output| output.write(&signature?).map(drop));
        }
        lock(&self.session.pipelines).batch = place;
        Ok(())
    }

    /// SR_SignSubmit.
    pub(crate) fn submit(mut self, data: InputBuffer<'_>, tag: u64) -> Result<()> {
        let mut pipelines = lock(&self.session.pipelines);
        let pipeline = opened(&mut pipelines.submitted, self.session)?;
        if pipeline.open() >= OPEN_MAX {
            tracing::debug!(
                "the session already has {OPEN_MAX} pending signatures: call SR_SignPoll first"
            );
            return Err(Ckr(CKR_OPERATION_ACTIVE));
        }
        self.push(pipeline, tag, data)?;
        pipeline.send();
        Ok(())
    }

    fn push(&mut self, pipeline: &mut Pipeline, tag: u64, data: InputBuffer<'_>) -> Result<()> {
        data.at_most(DATA_BYTES_MAX, CKR_DATA_LEN_RANGE)?;
        let payload = self.signing.whole(self.session, data)?;
        Ok(pipeline.push(tag, self.signing.request(payload, None))?)
    }
}

/// SR_SignPoll: a request's tag and result.
pub(crate) fn poll(
    session: &Session<'_>,
    output: &mut OutputBuffer<'_>,
) -> Result<(u64, Result<()>)> {
    let SessionPipelines { submitted, kept, .. } = &mut *lock(&session.pipelines);
    if let (None, Some(pipeline)) = (&kept, submitted) {
        match pipeline.poll(false)?.map(signature_of) {
            Some((tag, Ok(signature))) => *kept = Some((tag, signature)),
            Some((tag, Err(error))) => return Ok((tag, Err(error))),
            None => {}
        }
    }
    let &(tag, ref signature) = kept.as_ref().ok_or(Ckr(CKR_NO_EVENT))?;
    if output.write(signature)? {
        *kept = None;
    }
    Ok((tag, Ok(())))
}

/// SR_GetPollDescriptor.
pub(crate) fn descriptor(session: &Session<'_>) -> Result<RawFd> {
    Ok(opened(&mut lock(&session.pipelines).submitted, session)?.as_fd().as_raw_fd())
}

fn opened<'a>(place: &'a mut Option<Pipeline>, session: &Session<'_>) -> Result<&'a mut Pipeline> {
    match place {
        Some(pipeline) => Ok(pipeline),
        None => Ok(place.insert(session.module.hsm.pipeline(session.handle)?)),
    }
}

/// Takes a step with an item that has not failed.
fn attempt(
    item: &mut BatchResult<'_>,
    step: impl FnOnce(InputBuffer<'_>, &mut OutputBuffer<'_>) -> Result<()>,
) {
    if let Ok((data, output)) = item
        && let Err(error) = step(*data, output)
    {
        *item = Err(error);
    }
}

fn signature_of((tag, outcome): PipelineReply) -> (u64, Result<Vec<u8>>) {
    let signature = |outcome| Ok(Vec::from_outcome(outcome).ok_or(UnexpectedReply("Sign"))?);
    (tag, outcome.map_err(|error| key_handle(error.into())).and_then(signature))
}
