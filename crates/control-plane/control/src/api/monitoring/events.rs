//! CloudTrail: event look-up, and the keys that verify its files.

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::input::Input;

use super::{CallContext, other, place};
use crate::api::Result;
use crate::api_error::ErrorCode;
use crate::history::{EventQuery, LookupAttribute, TrailEvent};
use crate::trail::TRAIL;

const PAGE_MAX: i64 = 50;
/// The key never expires, but the API needs an end date.
const YEARS_MS: u64 = 10 * 365 * 86_400_000;

/// LookupEvents.
pub(super) fn look_up(context: CallContext<'_>) -> Result<Document> {
    let CallContext { call, input, .. } = context;
    let attribute = attribute(input)?;
    let from_ms = input.time("StartTime")?;
    let to_ms = input.time("EndTime")?;
    if from_ms.zip(to_ms).is_some_and(|(from, to)| from > to) {
        let message = "The start time is after the end time. Specify an earlier start time.";
        return Err(other("InvalidTimeRangeException", message));
    }
    let count = input.count("MaxResults", PAGE_MAX).map_err(|error| match error.code {
        ErrorCode::InvalidRequest => other("InvalidMaxResultsException", &error.message),
        _ => error,
    })?;
    let count = count.unwrap_or(PAGE_MAX as usize);
    if let Some(category) = input.text("EventCategory")? {
        if category != "insight" {
            let message = "Invalid EventCategory: the only valid value is insight.";
            return Err(other("InvalidEventCategoryException", message));
        }
        // Nobody looks for unusual activity here, so there are no such events.
        return Ok(DocumentBuilder::default().list("Events", []).done());
    }
    let account = context.account();
    let asked = (account, call.operation, attribute, from_ms, to_ms);
    let tokens = context.tokens(format!("{asked:?}"));
    let invalid =
        "The token is not valid for this request: all other parameters must stay the same.";
    let after = input.text("NextToken")?.map(|token| tokens.open(token).and_then(place));
    let after = after.map(|place| place.ok_or_else(|| other("InvalidNextTokenException", invalid)));
    let lookup = EventQuery {
        account,
        // An event's time is a whole second, and both bounds are inclusive.
        from_ms: from_ms.map_or(0, whole_second),
        to_ms: to_ms.map_or(u64::MAX, |ms| whole_second(ms).saturating_add(999)),
        attribute,
        after: after.transpose()?,
        // One more, to know whether there is more.
        count: count + 1,
    };
    let mut found = context.history(|db| lookup.run(db))?;
    let next =
        tokens.cut(&mut found, count, |last| format!("{}.{}", last.event.time_ms, last.number));
    let events = found.iter().map(|found| shape(&found.event));
    Ok(DocumentBuilder::default().list("Events", events).text_if("NextToken", next).done())
}

fn whole_second(ms: u64) -> u64 {
    ms - ms % 1000
}

/// The one attribute that a lookup may have.
fn attribute(input: Input<'_>) -> Result<Option<(LookupAttribute, &str)>> {
    let wrong = |message: &str| other("InvalidLookupAttributesException", message);
    let attributes = match input.list("LookupAttributes", 0..=1) {
        Err(error) if error.code == ErrorCode::InvalidRequest => {
            return Err(wrong("You can only specify one lookup attribute."));
        }
        attributes => attributes?,
    };
    let Some(attribute) = attributes.and_then(|list| list.first()) else { return Ok(None) };
    let attribute = Input::of(attribute);
    let (key, value) = (attribute.text("AttributeKey")?, attribute.text("AttributeValue")?);
    let key = key.and_then(LookupAttribute::named);
    let key = key.ok_or_else(|| wrong("The lookup attribute's key is not valid."))?;
    let value = value.filter(|value| (1..=2000).contains(&value.chars().count()));
    let value = value.ok_or_else(|| wrong("The lookup attribute needs a value."))?;
    Ok(Some((key, value)))
}

fn shape(event: &TrailEvent) -> Document {
    let resource = |(kind, name): &(String, String)| {
        DocumentBuilder::default()
            .text("ResourceType", kind.as_str())
            .text("ResourceName", name.as_str())
            .done()
    };
    DocumentBuilder::default()
        .text("EventId", event.id.as_str())
        .text("EventName", event.name.as_str())
        // A text in the model.
        .text("ReadOnly", if event.read_only { "true" } else { "false" })
        .text_if("AccessKeyId", event.access_key.as_deref())
        .with("EventTime", Document::Time(whole_second(event.time_ms)))
        .text("EventSource", event.source.as_str())
        .text_if("Username", event.user.as_deref())
        .list("Resources", event.resources.iter().map(resource))
        .text("CloudTrailEvent", event.record.to_string())
        .done()
}

/// DescribeTrails: there is exactly one.
pub(super) fn describe_trails(context: CallContext<'_>) -> Result<Document> {
    let CallContext { records, call, input } = context;
    let region = &records.file.region;
    let arn = format!("arn:aws:cloudtrail:{region}:{}:trail/{TRAIL}", call.caller.account);
    let named = input.texts("trailNameList", 0..=100)?.unwrap_or_default();
    let is_meant = named.is_empty() || named.iter().any(|name| *name == TRAIL || *name == arn);
    let (bucket, prefix) = records.delivery.bucket();
    let trail = DocumentBuilder::default()
        .text("Name", TRAIL)
        .text("S3BucketName", bucket)
        .text_if("S3KeyPrefix", Some(prefix).filter(|prefix| !prefix.is_empty()))
        .with("IncludeGlobalServiceEvents", Document::Bool(false))
        .with("IsMultiRegionTrail", Document::Bool(false))
        .text("HomeRegion", region.as_str())
        .text("TrailARN", arn)
        .with("LogFileValidationEnabled", Document::Bool(true))
        .with("HasCustomEventSelectors", Document::Bool(false))
        .with("HasInsightSelectors", Document::Bool(false))
        .with("IsOrganizationTrail", Document::Bool(false))
        .done();
    Ok(DocumentBuilder::default().list("trailList", is_meant.then_some(trail)).done())
}

/// ListPublicKeys: the key that verifies the digest files.
pub(super) fn list_public_keys(context: CallContext<'_>) -> Result<Document> {
    let CallContext { records, call, input } = context;
    input.time("StartTime")?;
    input.time("EndTime")?;
    let key = records.delivery.key()?;
    let key = DocumentBuilder::default()
        .blob("Value", key.public())
        .with("ValidityStartTime", Document::Time(0))
        .with("ValidityEndTime", Document::Time(call.now_ms + YEARS_MS))
        .text("Fingerprint", key.fingerprint())
        .done();
    Ok(DocumentBuilder::default().list("PublicKeyList", [key]).done())
}
