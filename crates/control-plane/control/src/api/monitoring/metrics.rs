//! CloudWatch: metrics of HSMs and clusters, in namespace AWS/CloudHSM.

use std::collections::BTreeMap;

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::input::{Input, missing};

use super::{CallContext, other};
use crate::api::{Result, shown};
use crate::api_error::ApiError;
use crate::history::MeteredHsm;
use crate::metrics::{METRICS, MinuteStatistics};

const NAMESPACE: &str = "AWS/CloudHSM";
const MINUTE_MS: u64 = 60_000;
/// "Up to 500 results are returned for any one call."
const LISTED_MAX: usize = 500;
const DIMENSIONS_MAX: usize = 30;
/// "The maximum number of data points returned from a single call is 1,440."
const POINTS_MAX: u64 = 1_440;
/// "A single GetMetricData call can include up to 500 MetricDataQuery structures" and "up to 100,800 data
/// points".
const QUERIES_MAX: usize = 500;
const DATA_POINTS_MAX: u64 = 100_800;
const RECENT_MS: u64 = 3 * 60 * MINUTE_MS;
const UNITS: [&str; 27] = [
    "Seconds",
    "Microseconds",
    "Milliseconds",
    "Bytes",
    "Kilobytes",
    "Megabytes",
    "Gigabytes",
    "Terabytes",
    "Bits",
    "Kilobits",
    "Megabits",
    "Gigabits",
    "Terabits",
    "Percent",
    "Count",
    "Bytes/Second",
    "Kilobytes/Second",
    "Megabytes/Second",
    "Gigabytes/Second",
    "Terabytes/Second",
    "Bits/Second",
    "Kilobits/Second",
    "Megabits/Second",
    "Gigabits/Second",
    "Terabits/Second",
    "Count/Second",
    "None",
];

/// A metric's name, and the dimensions that it has.
type MetricDescriptor<'a> = (&'a str, Vec<(&'a str, &'a str)>);

/// ListMetrics: each metric by cluster, and by cluster and HSM.
pub(super) fn list(context: CallContext<'_>) -> Result<Document> {
    let CallContext { call, input, .. } = context;
    let namespace = input.text("Namespace")?;
    let name = input.text("MetricName")?;
    let wanted = dimensions(input, 10)?;
    let recent = input.one_of("RecentlyActive", &["PT3H"])?;
    let asked = (context.account(), namespace, name, &wanted, recent);
    let tokens = context.tokens(format!("{asked:?}"));
    let token = input.text("NextToken")?;
    let after = token.map(|token| tokens.open(token).ok_or_else(invalid_token)).transpose()?;
    let metered = context.history(|db| MeteredHsm::of_account(db, context.account()))?;
    let since_ms = call.now_ms.saturating_sub(RECENT_MS);
    // Keyed by the name that a page token uses.
    let mut found: BTreeMap<String, MetricDescriptor<'_>> = BTreeMap::new();
    for hsm in metered.iter().filter(|hsm| recent.is_none() || hsm.last_ms >= since_ms) {
        let cluster = ("ClusterId", hsm.cluster_id.as_str());
        for dimensions in [vec![cluster], vec![cluster, ("HsmId", hsm.hsm_id.as_str())]] {
            let is_wanted = wanted.iter().all(|(name, value)| {
                let has = |(known, of): &(&str, &str)| {
                    known == name && value.is_none_or(|value| value == *of)
                };
                dimensions.iter().any(has)
            });
            if !is_wanted || namespace.is_some_and(|namespace| namespace != NAMESPACE) {
                continue;
            }
            let fits = METRICS.iter().filter(|metric| name.is_none_or(|name| name == metric.name));
            for metric in fits {
                let place =
                    dimensions.iter().map(|(_, value)| *value).collect::<Vec<_>>().join(" ");
                found.insert(format!("{place} {}", metric.name), (metric.name, dimensions.clone()));
            }
        }
    }
    let later =
        found.into_iter().filter(|(place, _)| after.as_ref().is_none_or(|after| place > after));
    let mut listed: Vec<_> = later.take(LISTED_MAX + 1).collect();
    let next = tokens.cut(&mut listed, LISTED_MAX, |(place, _)| place.clone());
    let metrics = listed.iter().map(|(_, (name, dimensions))| {
        let dimension = |(name, value): &(&str, &str)| {
            DocumentBuilder::default().text("Name", *name).text("Value", *value).done()
        };
        DocumentBuilder::default()
            .text("Namespace", NAMESPACE)
            .text("MetricName", *name)
            .list("Dimensions", dimensions.iter().map(dimension))
            .done()
    });
    Ok(DocumentBuilder::default().list("Metrics", metrics).text_if("NextToken", next).done())
}

/// GetMetricStatistics.
pub(super) fn statistics(context: CallContext<'_>) -> Result<Document> {
    let input = context.input;
    let source = MetricSource::of(input)?;
    let named = input.texts("Statistics", 1..=5)?.unwrap_or_default();
    let extended = input.texts("ExtendedStatistics", 1..=10)?.unwrap_or_default();
    if named.is_empty() && extended.is_empty() {
        return Err(combination("Must specify either Statistics or ExtendedStatistics"));
    }
    let names = named.into_iter().chain(extended);
    let wanted = names.map(|name| Ok((name, Statistic::parse(name)?)));
    let wanted = wanted.collect::<Result<Vec<_>>>()?;
    let span = TimeRange::of(input, input)?;
    let points = span.points();
    if points > POINTS_MAX {
        return Err(combination(&format!(
            "You have requested up to {points} datapoints, which exceeds the limit of {POINTS_MAX}. You may \
             reduce the datapoints requested by increasing Period, or decreasing the time range."
        )));
    }
    let found = source.read(context, span)?;
    let unit = source.metric.map_or("None", |metric| METRICS[metric].unit);
    let mut datapoints = Vec::new();
    for (start_ms, minute) in &found {
        let mut point = DocumentBuilder::default().with("Timestamp", Document::Time(*start_ms));
        let mut percentiles = Vec::new();
        for (name, statistic) in &wanted {
            let Some(value) = source.value(minute, *statistic) else { continue };
            match statistic {
                Statistic::Percentile(_) => {
                    percentiles.push(((*name).to_owned(), Document::Float(value)));
                }
                _ => point = point.with(name, Document::Float(value)),
            }
        }
        point = point.text("Unit", unit);
        if !percentiles.is_empty() {
            point = point.with("ExtendedStatistics", Document::Map(percentiles));
        }
        datapoints.push(point.done());
    }
    Ok(DocumentBuilder::default()
        .text("Label", shown(source.name))
        .list("Datapoints", datapoints)
        .done())
}

/// GetMetricData.
pub(super) fn data(context: CallContext<'_>) -> Result<Document> {
    let input = context.input;
    let queries = input.list("MetricDataQueries", 0..=QUERIES_MAX)?;
    let queries = queries.ok_or_else(|| missing("MetricDataQueries"))?;
    let order = input.one_of("ScanBy", &["TimestampDescending", "TimestampAscending"])?;
    let ascending = order == Some("TimestampAscending");
    if input.text("NextToken")?.is_some() {
        // All is on the first page here.
        return Err(invalid_token());
    }
    let mut results = Vec::new();
    let mut points = 0;
    for query in queries.iter().map(Input::of) {
        let id = query.must_match("Id", "[a-z][a-zA-Z0-9_]*", |id| {
            id.starts_with(|c: char| c.is_ascii_lowercase())
                && id.len() <= 255
                && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        })?;
        let Some(stat) = query.structure("MetricStat")? else {
            bail!("The query {id} has no MetricStat; metric math expressions are not supported.");
        };
        let metric = stat.structure("Metric")?.ok_or_else(|| missing("Metric"))?;
        let source =
            MetricSource { unit: stat.one_of("Unit", &UNITS)?, ..MetricSource::of(metric)? };
        let statistic = Statistic::parse(stat.must_text("Stat")?)?;
        let span = TimeRange::of(input, stat)?;
        points += span.points();
        if points > DATA_POINTS_MAX {
            bail!("The queries ask for more than {DATA_POINTS_MAX} data points.");
        }
        if query.truth("ReturnData")? == Some(false) {
            continue;
        }
        let found = source.read(context, span)?;
        let value = |(start_ms, minute): (&u64, &MinuteStatistics)| {
            Some((Document::Time(*start_ms), Document::Float(source.value(minute, statistic)?)))
        };
        let mut found: Vec<_> = found.iter().filter_map(value).collect();
        if !ascending {
            found.reverse();
        }
        let (timestamps, values): (Vec<_>, Vec<_>) = found.into_iter().unzip();
        let label = query.text("Label")?.unwrap_or(source.name);
        let result = DocumentBuilder::default()
            .text("Id", id)
            .text("Label", shown(label))
            .list("Timestamps", timestamps)
            .list("Values", values)
            .text("StatusCode", "Complete");
        results.push(result.done());
    }
    Ok(DocumentBuilder::default().list("MetricDataResults", results).list("Messages", []).done())
}

/// The requested metric and its HSM or cluster. An unknown one has no values, as at AWS.
struct MetricSource<'a> {
    name: &'a str,
    /// Its place in [`METRICS`].
    metric: Option<usize>,
    cluster_id: Option<&'a str>,
    hsm_id: Option<&'a str>,
    unit: Option<&'a str>,
}

impl<'a> MetricSource<'a> {
    fn of(input: Input<'a>) -> Result<Self> {
        let namespace = input.must_text("Namespace")?;
        let name = input.must_text("MetricName")?;
        let given = dimensions(input, DIMENSIONS_MAX)?;
        let value = |wanted: &str| {
            given.iter().find(|(name, _)| *name == wanted).and_then(|(_, value)| *value)
        };
        let (cluster_id, hsm_id) = (value("ClusterId"), value("HsmId"));
        let known = usize::from(cluster_id.is_some()) + usize::from(hsm_id.is_some());
        let metric = METRICS.iter().position(|metric| metric.name == name);
        Ok(Self {
            name,
            // CloudWatch takes dimensions as a whole: others than these name another metric.
            metric: metric.filter(|_| namespace == NAMESPACE && known == given.len()),
            cluster_id,
            hsm_id,
            unit: input.one_of("Unit", &UNITS)?,
        })
    }

    /// The values of each period, by its start.
    fn read(
        &self,
        context: CallContext<'_>,
        span: TimeRange,
    ) -> Result<BTreeMap<u64, MinuteStatistics>> {
        let mut found: BTreeMap<u64, MinuteStatistics> = BTreeMap::new();
        let (Some(metric), Some(cluster_id)) = (self.metric, self.cluster_id) else {
            return Ok(found);
        };
        if self.unit.is_some_and(|unit| unit != METRICS[metric].unit) {
            return Ok(found);
        }
        context.history(|db| {
            let metered = MeteredHsm::of_account(db, context.account())?;
            if !metered.iter().any(|hsm| hsm.cluster_id == cluster_id) {
                return Ok(());
            }
            let minutes = (span.from_ms / MINUTE_MS, span.to_ms.div_ceil(MINUTE_MS));
            MinuteStatistics::each(db, (cluster_id, self.hsm_id), minutes, |minute, now| {
                let passed = minute * MINUTE_MS - span.from_ms;
                let start = span.from_ms + passed / span.period_ms * span.period_ms;
                found.entry(start).or_default().add(now);
            })
        })?;
        found.retain(|_, minute| minute.statistics[metric].count > 0.0);
        Ok(found)
    }

    fn value(&self, minute: &MinuteStatistics, statistic: Statistic) -> Option<f64> {
        let metric = self.metric?;
        let all = &minute.statistics[metric];
        Some(match statistic {
            Statistic::SampleCount => all.count,
            Statistic::Average => all.sum / all.count,
            Statistic::Sum => all.sum,
            Statistic::Minimum => all.min,
            Statistic::Maximum => all.max,
            Statistic::Percentile(percent) if METRICS[metric].is_latency() => {
                return minute.latency(percent);
            }
            // "Percentile statistics are not available … unless … the Min and the Max are equal."
            Statistic::Percentile(_) if all.min == all.max => all.min,
            Statistic::Percentile(_) => return None,
        })
    }
}

/// A statistic over a period's values.
#[derive(Clone, Copy)]
enum Statistic {
    SampleCount,
    Average,
    Sum,
    Minimum,
    Maximum,
    Percentile(f64),
}

impl Statistic {
    fn parse(name: &str) -> Result<Self> {
        let percentile = |text: &str| text.parse().ok().filter(|p| (0.0..=100.0).contains(p));
        Ok(match name {
            "SampleCount" => Self::SampleCount,
            "Average" => Self::Average,
            "Sum" => Self::Sum,
            "Minimum" => Self::Minimum,
            "Maximum" => Self::Maximum,
            _ => match name.strip_prefix('p').and_then(percentile) {
                Some(percent) => Self::Percentile(percent),
                None => {
                    bail!("The value {} for parameter Statistics is not supported.", shown(name))
                }
            },
        })
    }
}

/// A time range and its period.
#[derive(Clone, Copy)]
struct TimeRange {
    from_ms: u64,
    to_ms: u64,
    period_ms: u64,
}

impl TimeRange {
    fn of(times: Input<'_>, period: Input<'_>) -> Result<Self> {
        let from_ms = times.time("StartTime")?.ok_or_else(|| missing("StartTime"))?;
        let to_ms = times.time("EndTime")?.ok_or_else(|| missing("EndTime"))?;
        if from_ms >= to_ms {
            bail!("The parameter StartTime must be less than the parameter EndTime.");
        }
        let period = period.natural("Period")?.ok_or_else(|| missing("Period"))?;
        // A minute is the finest period, as for AWS's own metrics.
        let is_whole = period > 0 && period % 60 == 0 && period <= 86_400;
        if !is_whole && ![1, 5, 10, 20, 30].contains(&period) {
            bail!("The parameter Period must be a multiple of 60.");
        }
        let period_ms = period.max(60) * 1000;
        // "Round down to the nearest whole minute."
        Ok(Self { from_ms: from_ms / MINUTE_MS * MINUTE_MS, to_ms, period_ms })
    }

    fn points(self) -> u64 {
        (self.to_ms - self.from_ms).div_ceil(self.period_ms)
    }
}

/// Names, and values if a filter has them.
fn dimensions(input: Input<'_>, max: usize) -> Result<Vec<(&str, Option<&str>)>> {
    let given = input.list("Dimensions", 0..=max)?.unwrap_or_default().iter().map(Input::of);
    given.map(|one| Ok((one.must_text("Name")?, one.text("Value")?))).collect()
}

fn combination(message: &str) -> ApiError {
    other("InvalidParameterCombinationException", message)
}

fn invalid_token() -> ApiError {
    other("InvalidNextToken", "The token is not valid for this request.")
}

/// An error's name in the protocol that CloudWatch spoke first: SDKs ask for it, and programs compare it.
pub(crate) fn query_name(name: &str) -> &str {
    match name {
        "InternalServiceFault" => "InternalServiceError",
        "MissingRequiredParameterException" => "MissingParameter",
        "InvalidParameterValueException" => "InvalidParameterValue",
        "InvalidParameterCombinationException" => "InvalidParameterCombination",
        "ThrottlingException" => "Throttling",
        name => name,
    }
}
