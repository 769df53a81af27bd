//! UTC dates from seconds and days since 1970.

/// Seconds in a day.
pub const DAY_SECONDS: u64 = 86_400;

/// This machine's time, in seconds since 1970.
#[must_use]
pub fn now() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

/// Year, month and day of a day since 1970 (Howard Hinnant, "chrono-Compatible Low-Level Date
/// Algorithms", `civil_from_days`).
#[must_use]
pub fn date(days: u64) -> (u64, u64, u64) {
    // An era has 400 years and begins in March, so that the leap day is a year's last.
    let z = days.saturating_add(719_468);
    let (era, doe) = (z / 146_097, z % 146_097);
    let yoe = (doe - doe / 1460 + doe / 36_524 - doe / 146_096) / 365;
    let doy = doe - (365 * yoe + yoe / 4 - yoe / 100);
    let mp = (5 * doy + 2) / 153;
    let day = doy - (153 * mp + 2) / 5 + 1;
    let month = if mp < 10 { mp + 3 } else { mp - 9 };
    (yoe + era * 400 + u64::from(month <= 2), month, day)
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
        ] {
            assert_eq!(date(days), expected);
        }
        // No count makes it panic.
        assert!(date(u64::MAX).0 > 9999);
    }
}
