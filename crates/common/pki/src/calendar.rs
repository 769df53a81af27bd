//! UTC dates from seconds and days since 1970.

use time::{Duration, UtcDateTime};

/// Seconds in a day.
pub const DAY_SECONDS: u64 = 86_400;
const DAYS_IN_400_YEARS: u64 = 146_097;

/// This machine's time, in seconds since 1970.
#[must_use]
pub fn now() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

/// Year, month and day of a day since 1970.
#[must_use]
pub fn date(days: u64) -> (u64, u64, u64) {
    // `time` ends with the year 9999, but the calendar repeats every 400 years.
    let (cycles, days) = (days / DAYS_IN_400_YEARS, days % DAYS_IN_400_YEARS);
    let date = UtcDateTime::UNIX_EPOCH.date() + Duration::days(days as i64);
    (400 * cycles + date.year() as u64, date.month() as u64, date.day().into())
}

/// Seconds since 1970 in the basic form of ISO 8601: `20261124T150000Z`.
#[must_use]
pub fn basic_time(seconds: u64) -> String {
    extended_time(seconds).replace(['-', ':'], "")
}

/// The same in the extended form: `2026-11-24T15:00:00Z`.
#[must_use]
pub fn extended_time(seconds: u64) -> String {
    let (year, month, day) = date(seconds / DAY_SECONDS);
    let of_day = seconds % DAY_SECONDS;
    let (hour, minute, second) = (of_day / 3600, of_day / 60 % 60, of_day % 60);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z")
}

/// Seconds out of a number and its unit: `45s`, `30m`, `12h`, `90d`; `none` is 0.
///
/// # Errors
/// What was expected instead.
pub fn period(text: &str) -> Result<u64, String> {
    if text == "none" {
        return Ok(0);
    }
    let units = [('s', 1), ('m', 60), ('h', 3600), ('d', DAY_SECONDS)];
    let read = || {
        let (unit, seconds) = units.into_iter().find(|(unit, _)| text.ends_with(*unit))?;
        let number: u64 = text.strip_suffix(unit)?.parse().ok()?;
        number.checked_mul(seconds).filter(|seconds| *seconds > 0)
    };
    read().ok_or_else(|| "expected a period, such as 45s, 30m, 12h or 90d, or `none`".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_the_calendars() {
        for (days, expected) in [
            (0, (1970, 1, 1)),
            (11_016, (2000, 2, 29)),
            (17_519, (2017, 12, 19)),
            (20_781, (2026, 11, 24)),
            (146_096, (2369, 12, 31)),
            (146_097, (2370, 1, 1)),
            (2_932_897, (10_000, 1, 1)),
        ] {
            assert_eq!(date(days), expected);
        }
        // No count makes it panic.
        assert!(date(u64::MAX).0 > 9999);
    }
}
