//! Parses the times in AWS's protocols. All are in UTC, and none is before 1970.

use std::cell::Cell;
use std::sync::LazyLock;

use time::format_description::well_known::Iso8601;
use time::format_description::{BorrowedFormatItem, parse_borrowed};
use time::{OffsetDateTime, PrimitiveDateTime};

/// Parses exactly the form of `X-Amz-Date`, `20261124T150000Z`, to seconds since 1970.
pub fn parse_basic(text: &str) -> Option<u64> {
    thread_local! {
        /// All requests of one second have the same text.
        static LAST: Cell<Option<([u8; 16], u64)>> = const { Cell::new(None) };
    }
    static FORMAT: LazyLock<Vec<BorrowedFormatItem<'static>>> = LazyLock::new(|| {
        parse_borrowed::<2>("[year][month][day]T[hour][minute][second]Z").expect("a valid format")
    });
    // The length rules out a sign before the year.
    let bytes: [u8; 16] = text.as_bytes().try_into().ok()?;
    if let Some((_, seconds)) = LAST.get().filter(|(last, _)| *last == bytes) {
        return Some(seconds);
    }
    let time = PrimitiveDateTime::parse(text, &*FORMAT).ok()?;
    let seconds = time.assume_utc().unix_timestamp().try_into().ok()?;
    LAST.set(Some((bytes, seconds)));
    Some(seconds)
}

/// Parses ISO 8601, such as `2026-11-24T15:00:00.5Z` or `2026-11-24T15:00:00+00:00`, to milliseconds since 1970.
pub fn parse_iso8601_ms(text: &str) -> Option<u64> {
    let time = OffsetDateTime::parse(text, &Iso8601::PARSING).ok()?;
    let seconds = u64::try_from(time.unix_timestamp()).ok().filter(|_| time.offset().is_utc())?;
    Some(seconds * 1000 + u64::from(time.millisecond()))
}

#[cfg(test)]
mod tests {
    use strongroom_pki::calendar::basic_time;

    use super::*;

    #[test]
    fn basic_times_round_trip() {
        for time in [0, 951_782_399, 951_782_400, 1_795_532_400, 4_102_444_799] {
            for _ in 0..2 {
                assert_eq!(parse_basic(&basic_time(time)), Some(time));
            }
        }
        assert_eq!(basic_time(1_440_938_160), "20150830T123600Z");
        for bad in [
            "",
            "00000100T000000Z",
            "19691231T235959Z",
            "+20150830T123600Z",
            "20150830T123600",
            "20151330T123600Z",
            "20150830T253600Z",
            "2015083éT123600Z",
        ] {
            assert_eq!(parse_basic(bad), None, "{bad}");
        }
    }

    #[test]
    fn days_that_do_not_exist_are_refused() {
        for (date, exists) in [
            ("2026-02-31", false),
            ("2026-02-29", false),
            ("2026-04-31", false),
            ("2028-02-29", true),
        ] {
            let time = format!("{date}T12:00:00Z");
            assert_eq!(parse_iso8601_ms(&time).is_some(), exists, "{date}");
            assert_eq!(parse_basic(&time.replace(['-', ':'], "")).is_some(), exists, "{date}");
        }
    }

    #[test]
    fn iso8601_keeps_milliseconds_and_must_be_utc() {
        const MS: u64 = 1_795_532_459_000;
        for ms in 0..1000 {
            for end in ["Z", "999Z", "+00:00"] {
                let text = format!("2026-11-24T15:00:59.{ms:03}{end}");
                assert_eq!(parse_iso8601_ms(&text), Some(MS + ms), "{text}");
            }
        }
        assert_eq!(parse_iso8601_ms("20261124T150059Z"), Some(MS));
        for bad in ["2026-11-24T15:00:59", "2026-11-24T15:00:59+01:00", "yesterday"] {
            assert_eq!(parse_iso8601_ms(bad), None, "{bad}");
        }
    }
}
