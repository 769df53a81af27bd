//! Times and periods as people write them: `2027-01-31T12:00:00Z`, `90d`.

use std::io::IsTerminal as _;

pub use strongroom_pki::calendar::period;
use strongroom_pki::calendar::{self, DAY_SECONDS};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Parses a UTC date or time into milliseconds since 1970; `none` is 0.
pub fn time(text: &str) -> Result<u64, String> {
    if text == "none" {
        return Ok(0);
    }
    parse(text).map(|seconds| seconds * 1000).ok_or_else(|| {
        "expected a date or time in UTC, such as 2027-01-31 or 2027-01-31T12:00:00Z, or `none`"
            .to_owned()
    })
}

fn parse(text: &str) -> Option<u64> {
    let text = if text.contains('T') { text.to_owned() } else { format!("{text}T00:00:00Z") };
    let seconds = OffsetDateTime::parse(&text, &Rfc3339).ok()?.unix_timestamp().try_into().ok()?;
    // RFC 3339 also has offsets, fractions and leap seconds. Accept only the form that is shown.
    (calendar::extended_time(seconds) == text).then_some(seconds)
}

/// Formats a [`time`].
pub(crate) fn shown(ms: u64) -> String {
    calendar::extended_time(ms / 1000)
}

/// How [`period`] is shown: in the largest unit that divides it.
pub(crate) fn period_shown(seconds: u64) -> String {
    let (count, unit) = in_largest_unit(seconds);
    format!("{count}{}", &unit[..1])
}

/// The same in words: `3 minutes`.
pub(crate) fn period_in_words(seconds: u64) -> String {
    let (count, unit) = in_largest_unit(seconds);
    format!("{count} {unit}{}", if count == 1 { "" } else { "s" })
}

fn in_largest_unit(seconds: u64) -> (u64, &'static str) {
    let units = [("day", DAY_SECONDS), ("hour", 3600), ("minute", 60)];
    let unit = units.into_iter().find(|(_, unit)| seconds.is_multiple_of(*unit));
    let (unit, length) = unit.unwrap_or(("second", 1));
    (seconds / length, unit)
}

/// Repeats the period of an option that is usually days, in words. A script gets only the warning of minutes.
pub fn repeat_period(option: &str, seconds: u64) {
    const MONTHS_MAX: u64 = 36;
    let (shown, words) = (period_shown(seconds), period_in_words(seconds));
    match in_largest_unit(seconds) {
        (0, _) => {}
        (count @ ..=MONTHS_MAX, "minute") => eprintln!(
            "warning: {option} {shown} means {words}. For months, give days: {option} {}d",
            count * 30
        ),
        _ if std::io::stderr().is_terminal() => eprintln!("{option} {shown} means {words}"),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_read_as_it_is_shown() {
        for (text, seconds) in [
            ("1970-01-01T00:00:00Z", 0),
            ("2000-02-29T12:30:01Z", 951_827_401),
            ("2026-12-18T15:00:00Z", 1_797_606_000),
            ("2399-12-31T23:59:59Z", 13_569_465_599),
        ] {
            assert_eq!(time(text), Ok(seconds * 1000), "{text}");
            assert_eq!(shown(seconds * 1000), text);
        }
        assert_eq!(time("2027-01-31"), time("2027-01-31T00:00:00Z"));
        assert_eq!(time("none"), Ok(0));
    }

    #[test]
    fn what_is_no_time_is_refused() {
        for text in [
            "",
            "2027",
            "2027-02-29",
            "2027-13-01",
            "2027-00-01",
            "2027-01-00",
            "1969-12-31",
            "2027-01-31T24:00:00Z",
            "2027-01-31T12:00:00",
            "2027-1-31",
            "2027-01-31T12:00Z",
            "+027-01-31",
            "2027-01-31-01",
            "2027-01-31T12:00:00+01:00",
            "2027-01-31T12:00:00.5Z",
            "2016-12-31T23:59:60Z",
        ] {
            assert!(time(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_period_has_a_unit() {
        for (text, seconds) in [("45s", 45), ("30m", 1800), ("12h", 43_200), ("90d", 7_776_000)] {
            assert_eq!(period(text), Ok(seconds));
            assert_eq!(period_shown(seconds), text);
        }
        assert_eq!(period("none"), Ok(0));
        for text in ["", "90", "d", "0d", "-1d", "1w", "99999999999999999999d", "9999999999999999d"]
        {
            assert!(period(text).is_err(), "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn every_second_of_four_centuries_is_read(seconds in 0..13_569_465_600_u64) {
            proptest::prop_assert_eq!(time(&shown(seconds * 1000)), Ok(seconds * 1000));
        }
    }
}
