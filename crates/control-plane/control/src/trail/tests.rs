//! The content of events, and when they are written.

use serde_json::Value;
use strongroom_aws::document::DocumentBuilder;

use super::*;
use crate::api_error::ErrorCode;
use crate::history::EventQuery;
use crate::region_file::AccessPolicy;

const NOW: u64 = 1_795_532_400_000;

fn caller() -> Caller {
    Caller {
        account: "111122223333".to_owned(),
        access_key: "AKIDEXAMPLE000000000".to_owned(),
        user: "alice".to_owned(),
        policy: AccessPolicy::Full,
    }
}

fn call_record<'a>(caller: &'a Caller, operation: &'a str, input: &'a Document) -> CallRecord<'a> {
    CallRecord {
        service: AwsService::CloudHsm,
        operation,
        caller,
        is_authenticated: true,
        input: Some(input),
        from: [127, 0, 0, 1].into(),
        agent: Some("aws-cli/2"),
        request_id: "request",
        now_ms: NOW,
    }
}

fn trail() -> (Arc<HistoryDatabase>, Trail) {
    let history = Arc::new(HistoryDatabase::in_memory());
    let trail = Trail::new(Arc::clone(&history), "sr-central-1").unwrap();
    (history, trail)
}

fn events(history: &HistoryDatabase) -> Vec<TrailEvent> {
    let (from_ms, to_ms) = (0, u64::MAX);
    let account = "111122223333";
    let all = EventQuery { account, from_ms, to_ms, attribute: None, after: None, count: 1_000 };
    history.read(|db| all.run(db)).unwrap().into_iter().map(|found| found.event).collect()
}

#[test]
fn an_event_is_as_in_awss_guide() {
    let (history, trail) = trail();
    let caller = caller();
    let input = DocumentBuilder::default()
        .text("AvailabilityZone", "sr-central-1b")
        .text("ClusterId", "cluster-abcdefghijk")
        .done();
    let hsm = DocumentBuilder::default()
        .text("ClusterId", "cluster-abcdefghijk")
        .text("HsmId", "hsm-abcdefghijk")
        .text("State", "CREATE_IN_PROGRESS")
        .done();
    let output = DocumentBuilder::default().with("Hsm", hsm).done();
    trail.changing(&call_record(&caller, "CreateHsm", &input), || Ok(output)).unwrap();
    let event = events(&history).remove(0);
    // "get-api-logs-using-cloudtrail": lower-case first letters, with request and response.
    let record = &event.record;
    assert_eq!(record["eventSource"], "cloudhsm.amazonaws.com");
    assert_eq!(record["eventTime"], "2026-11-24T15:00:00Z");
    assert_eq!(record["requestParameters"]["availabilityZone"], "sr-central-1b");
    assert_eq!(record["responseElements"]["hsm"]["hsmId"], "hsm-abcdefghijk");
    assert_eq!(record["userIdentity"]["userName"], "alice");
    assert_eq!(record.get("errorCode"), None);
    let names: Vec<_> = event.resources.iter().map(|(_, name)| name.as_str()).collect();
    assert_eq!(names, ["cluster-abcdefghijk", "hsm-abcdefghijk"]);
}

#[test]
fn no_secret_is_in_an_event_wherever_it_was_put() {
    let (history, trail) = trail();
    let caller = caller();
    let key = "-----BEGIN PRIVATE KEY-----\nMIGHAgEAMBMGByqGSM49\n-----END PRIVATE KEY-----";
    let tag = DocumentBuilder::default().text("Key", "a").text("Value", key).done();
    let input = DocumentBuilder::default()
        .text("TrustAnchor", key)
        .text("PreCoPassword", "hunter2hunter2")
        .with("TagList", Document::List(vec![tag]))
        .done();
    let answer = || Err(ApiError::invalid("no"));
    trail.changing(&call_record(&caller, "InitializeCluster", &input), answer).unwrap_err();
    let text = events(&history)[0].record.to_string();
    assert!(!text.contains("MIGHAg") && !text.contains("hunter2"), "{text}");
    assert_eq!(text.matches("HIDDEN_DUE_TO_SECURITY_REASONS").count(), 3, "{text}");
}

#[test]
fn a_change_is_recorded_before_it_is_made_and_one_that_was_cut_short_says_so() {
    let (history, trail) = trail();
    let caller = caller();
    let input = DocumentBuilder::default().done();
    let call = call_record(&caller, "CreateCluster", &input);
    let cut_short = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        trail.changing(&call, || {
            assert_eq!(history.read(TrailEvent::left_open).unwrap().len(), 1);
            panic!("as a kill would end it")
        })
    }));
    assert!(cut_short.is_err() && events(&history).is_empty());
    drop(Trail::new(Arc::clone(&history), "sr-central-1").unwrap());
    let event = events(&history).remove(0);
    assert_eq!(event.record["errorCode"], "InternalFailure");
    assert_eq!(event.record["responseElements"], Value::Null);
}

#[test]
fn who_only_names_an_access_key_is_told_of_but_fills_nothing() {
    let (history, trail) = trail();
    let caller = caller();
    let input = DocumentBuilder::default().done();
    let call =
        CallRecord { is_authenticated: false, ..call_record(&caller, "DeleteCluster", &input) };
    let error = ApiError::new(ErrorCode::InvalidSignature, "no");
    (0..1_000).for_each(|_| trail.refused(&call, false, &error));
    let events = events(&history);
    assert_eq!(events.len(), REFUSALS.burst as usize);
    assert_eq!(events[0].user, None);
    assert_eq!(events[0].record["userIdentity"]["type"], "Unknown");
    assert_eq!(events[0].record["errorCode"], "InvalidSignatureException");
}
