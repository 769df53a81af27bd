//! The account's events, from CloudTrail's LookupEvents.

use maud::html;
use serde_json::{Value, json};

use super::event_list::{self, BATCH, EventPage, EventRow};
use crate::api::Service;
use crate::context::RequestContext;
use crate::reply::{Download, Result};
use crate::view::forms;
use crate::view::layout::{NavigationItem, Page};
use crate::view::widgets::heading;

pub(super) fn page(context: &RequestContext<'_>) -> Result<Page> {
    let filter = forms::select(
        "Show",
        "show",
        context.query.text("show"),
        [("", "Changes"), ("all", "Changes and reads")],
    );
    let body = html! {
        (heading("Events", "Who did what to your clusters, backups and HSM users. Open a row to see its whole record."))
        (event_list::list(context, "/events.csv", &filter, |token| fetch(context, token))?)
    };
    Ok(Page::still(NavigationItem::Events, "Events", body))
}

pub(super) fn csv(context: &RequestContext<'_>) -> Result<Download> {
    event_list::export(context, "events.csv", |token| fetch(context, token))
}

fn fetch(context: &RequestContext<'_>, token: Option<&str>) -> Result<EventPage> {
    let mut input = json!({ "MaxResults": BATCH, "NextToken": token });
    if context.query.text("show") != "all" {
        input["LookupAttributes"] =
            json!([{ "AttributeKey": "ReadOnly", "AttributeValue": "false" }]);
    }
    let found: Value = context.call(Service::CloudTrail, "LookupEvents", &input)?;
    let records = found["Events"].as_array().into_iter().flatten().map(record).collect();
    Ok(EventPage { records, older: text(&found["NextToken"]) })
}

fn record(event: &Value) -> EventRow {
    let whole: Value = serde_json::from_str(event["CloudTrailEvent"].as_str().unwrap_or_default())
        .unwrap_or_default();
    let hsm_user =
        || text(&whole["serviceEventDetails"]["user"]["name"]).map(|name| name + " (HSM user)");
    let resources = event["Resources"].as_array().into_iter().flatten();
    EventRow {
        time: event["EventTime"].as_f64().unwrap_or_default() as u64,
        what: text(&event["EventName"]).unwrap_or_default(),
        user: text(&event["Username"]).or_else(hsm_user).unwrap_or_default(),
        about: resources
            .filter_map(|resource| resource["ResourceName"].as_str())
            .collect::<Vec<_>>()
            .join(", "),
        error: text(&whole["errorMessage"]),
        text: format!("{whole:#}"),
    }
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}
