//! Numbers and times, as people read them.

pub(crate) use strongroom_pki::calendar::DAY_SECONDS;

/// `12,345`
pub(crate) fn number(number: u64) -> String {
    match number {
        ..1000 => number.to_string(),
        _ => format!("{},{:03}", self::number(number / 1000), number % 1000),
    }
}

/// `1 HSM`, `3 HSMs`
pub(crate) fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", number(count), if count == 1 { "" } else { "s" })
}

/// `1.5 MiB`
pub(crate) fn bytes(bytes: u64) -> String {
    let units = [("TiB", 40), ("GiB", 30), ("MiB", 20)];
    let (unit, bits) = units.into_iter().find(|(_, bits)| bytes >> bits > 0).unwrap_or(("KiB", 10));
    format!("{:.1} {unit}", bytes as f64 / (1_u64 << bits) as f64)
}

/// `3 hours`, rounded down.
pub(crate) fn duration(seconds: u64) -> String {
    let units = [("year", 365 * DAY_SECONDS), ("day", DAY_SECONDS), ("hour", 3600), ("minute", 60)];
    let (unit, length) =
        units.into_iter().find(|(_, length)| seconds >= 2 * length).unwrap_or(("second", 1));
    counted(seconds / length, unit)
}

/// `3 hours ago`. It does not count seconds, so that lists stand still.
pub(crate) fn ago(time: u64, now: u64) -> String {
    match now.saturating_sub(time) {
        ..60 => "just now".to_owned(),
        60..120 => "a minute ago".to_owned(),
        seconds => format!("{} ago", duration(seconds)),
    }
}

/// `2026-12-18 15:00:00`, in UTC.
pub(crate) fn time(seconds: u64) -> String {
    strongroom_audit::json::time(seconds.saturating_mul(1000))
        .replace('T', " ")
        .replace(".000Z", "")
}

/// `2026-12-18`, in UTC.
pub(crate) fn date(seconds: u64) -> String {
    time(seconds).chars().take_while(|c| *c != ' ').collect()
}

/// `hsm2m.medium, FIPS mode`
pub(crate) fn kind(hsm_type: &str, mode: &str) -> String {
    format!("{hsm_type}, {} mode", if mode == "FIPS" { "FIPS" } else { "non-FIPS" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_get_a_unit_that_fits() {
        assert_eq!([0, 999, 1_002_030].map(number), ["0", "999", "1,002,030"]);
        assert_eq!([512, 3 << 29].map(bytes), ["0.5 KiB", "1.5 GiB"]);
        assert_eq!([1, 7199, 7200].map(duration), ["1 second", "119 minutes", "2 hours"]);
        assert_eq!(time(DAY_SECONDS + 61), "1970-01-02 00:01:01");
    }
}
