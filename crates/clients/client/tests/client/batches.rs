//! Requests that travel together: of many threads, and of a pipeline.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::Duration,
};

use strongroom_client::{Client, Config, Error};
use strongroom_wire::message::{Data, Decrypt, Mechanism, Operation, Outcome, Reply, Retry};

use crate::{
    fake::{Action, FakeHsm, ReceivedRequest},
    folder::Folder,
};

const THREADS: u64 = 32;
const CALLS: u64 = 100;

fn request(handle: u64) -> Operation {
    Operation::Decrypt(Decrypt { handle, mechanism: Some(Mechanism::default()), data: Vec::new() })
}

fn outcome(handle: u64) -> Option<Outcome> {
    Some(Outcome::Data(Data { data: handle.to_be_bytes().to_vec() }))
}

/// An HSM that answers with the handle. Of the batched requests it hands some back, and cuts the connection at three.
fn unreliable(folder: &Folder, short: bool) -> (FakeHsm, Client) {
    let batched = AtomicUsize::new(0);
    let hsm = FakeHsm::local(folder.path(), move |seen, operation| {
        let Operation::Decrypt(Decrypt { handle, .. }) = *operation else {
            panic!("{operation:?}")
        };
        if handle % 4 == 0 {
            // So that threads overlap, even on one core.
            thread::sleep(Duration::from_micros(50));
        }
        match seen.batched.then(|| batched.fetch_add(1, Ordering::Relaxed)) {
            Some(20 | 120 | 220) => Action::Cut,
            Some(count) if count % 37 == 0 => {
                Action::Answer(Reply { status: 6, retry: Retry::Alone.into(), ..Reply::default() })
            }
            _ => Action::Answer(Reply { outcome: outcome(handle), short, ..Reply::default() }),
        }
    });
    (hsm, Client::open(Config::local(folder.path()), "test").unwrap())
}

/// Each thread has a session of its own.
fn call_from_threads(client: &Client) {
    thread::scope(|scope| {
        for session in 0..THREADS {
            scope.spawn(move || {
                for handle in session * CALLS..(session + 1) * CALLS {
                    assert_eq!(client.call(session, request(handle)).unwrap(), outcome(handle));
                }
            });
        }
    });
}

fn assert_retried_under_own_sequences(seen: &[ReceivedRequest]) {
    assert!(seen.iter().filter(|seen| seen.batched).count() > 20, "no batch was cut");
    assert_eq!(
        BTreeSet::from_iter(seen.iter().map(|seen| seen.sequence)).len() as u64,
        THREADS * CALLS
    );
}

#[test]
fn threads_get_their_own_answers_from_batches_that_break() {
    let folder = Folder::new();
    let (hsm, client) = unreliable(&folder, true);
    call_from_threads(&client);
    let seen = hsm.requests();
    assert_retried_under_own_sequences(&seen);
    let mut sessions = BTreeMap::new();
    let for_another = |seen: &ReceivedRequest| {
        *sessions.entry(seen.connection).or_insert(seen.session) != seen.session && seen.batched
    };
    assert!(seen.iter().any(for_another), "no thread carried another's request");
}

#[test]
fn an_hsm_that_calls_nothing_short_gets_no_batch() {
    let folder = Folder::new();
    let (hsm, client) = unreliable(&folder, false);
    call_from_threads(&client);
    assert!(!hsm.requests().iter().any(|seen| seen.batched));
}

#[test]
fn a_pipeline_answers_each_request_once_from_batches_that_break() {
    let folder = Folder::new();
    let (hsm, client) = unreliable(&folder, true);
    let mut pipeline = client.pipeline(1).unwrap();
    let mut open = BTreeSet::from_iter(0..THREADS * CALLS);
    open.iter().for_each(|tag| pipeline.push(*tag, request(*tag)).unwrap());
    while let Some((tag, answer)) = pipeline.poll(true).unwrap() {
        assert!(open.remove(&tag));
        assert_eq!(answer.unwrap(), outcome(tag));
    }
    assert!(open.is_empty());
    assert_retried_under_own_sequences(&hsm.requests());
}

#[test]
fn a_pipelines_requests_fail_together_when_no_hsm_answers() {
    let folder = Folder::new();
    let hsm = FakeHsm::local(folder.path(), |_, _| Action::Cut);
    let mut config = Config::local(folder.path());
    config.retry_timeout = Duration::from_millis(50);
    let mut pipeline = Client::open(config, "test").unwrap().pipeline(1).unwrap();
    (0..1000).for_each(|tag| pipeline.push(tag, request(tag)).unwrap());
    for _ in 0..1000 {
        assert!(matches!(pipeline.poll(true), Ok(Some((_, Err(Error::Connection(_)))))));
    }
    assert!(hsm.requests().len() < 1000, "each has tried for itself");
}
