//! Charts of the last two minutes, as SVG.

use maud::{Markup, html};

use super::text;
use crate::monitor::{HISTORY_SECONDS, RateHistory, RequestRates};

/// In the SVG's units. One unit of width is one second.
const HEIGHT: f64 = 100.0;

/// One quantity.
pub(crate) struct Chart {
    title: &'static str,
    value: fn(&RequestRates) -> Option<f64>,
    text: fn(f64) -> String,
    /// The scale reaches at least this far, so that an idle HSM looks idle.
    top_min: f64,
}

pub(crate) const OPERATIONS: Chart = Chart {
    title: "Operations per second",
    value: |rates| Some(rates.requests),
    text: whole,
    top_min: 10.0,
};
pub(crate) const ERRORS: Chart = Chart {
    title: "Errors per second",
    value: |rates| Some(rates.errors),
    text: whole,
    top_min: 10.0,
};
pub(crate) const PROCESSOR: Chart = Chart {
    title: "CPU (% of one core)",
    value: |rates| Some(rates.cpu_ms / 10.0),
    text: |percent| format!("{percent:.0} %"),
    top_min: 100.0,
};
pub(crate) const LATENCY: Chart = Chart {
    title: "Mean latency in the HSM",
    value: |rates| (rates.requests > 0.0).then(|| rates.microseconds / rates.requests),
    text: |microseconds| match microseconds {
        ..1000.0 => format!("{microseconds:.0} µs"),
        _ => format!("{:.1} ms", microseconds / 1000.0),
    },
    top_min: 100.0,
};

impl Chart {
    /// The value of the last second. The current one still lacks some HSMs' samples.
    pub(crate) fn latest(&self, history: &RateHistory, now: u64) -> String {
        history
            .get(&now.saturating_sub(1))
            .and_then(self.value)
            .map_or_else(|| "–".to_owned(), self.text)
    }

    pub(crate) fn card(&self, history: &RateHistory, now: u64) -> Markup {
        let first = now.saturating_sub(HISTORY_SECONDS + 1);
        let point = |(second, rates): (&u64, _)| Some((second - first, (self.value)(rates)?));
        let points: Vec<_> = history.range(first..now).filter_map(point).collect();
        let peak = points.iter().map(|(_, value)| *value).fold(0.0, f64::max);
        html! {
            figure.card.chart {
                figcaption { (self.title) strong { (self.latest(history, now)) } }
                svg viewBox={ "0 0 " (HISTORY_SECONDS) " " (HEIGHT) } preserveAspectRatio="none" aria-hidden="true" {
                    // A second without a value breaks the line.
                    @for run in points.chunk_by(|a, b| a.0 + 1 == b.0) { (curve(run, peak.max(self.top_min))) }
                }
                p.axis {
                    span { "Last " (text::duration(HISTORY_SECONDS)) }
                    @if peak > 0.0 { span { "Peak " ((self.text)(peak)) } }
                }
            }
        }
    }
}

fn curve(points: &[(u64, f64)], top: f64) -> Markup {
    let line: String = points
        .iter()
        .map(|(x, value)| format!("{x},{:.0} ", HEIGHT * (1.0 - value / top)))
        .collect();
    let left = points.first().map_or(0, |(x, _)| *x);
    html! {
        path.area d={ "M" (line) "V" (HEIGHT) "H" (left) "Z" } {}
        // `h0` makes a single point visible.
        path.line d={ "M" (line) "h0" } {}
    }
}

fn whole(value: f64) -> String {
    text::number(value.round() as u64)
}
