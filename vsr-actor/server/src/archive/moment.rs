//! Times and op-numbers as operators type them, and as commands print them.

use chrono::DateTime;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use vsr_actor::archive::Cut;

const EXAMPLE: &str = "2027-01-04T14:02:00Z";

/// Parses an op-number, or a time with a zone.
pub(crate) fn parse_cut(text: &str) -> Result<Cut, String> {
    let text = text.trim();
    if let Ok(op) = text.parse() {
        return Ok(Cut::Op(op));
    }

    match parse_time(text) {
        Some(time) => time.map(Cut::Time),
        None if parse_time(&format!("{text}Z")).is_some() => Err(format!(
            "the time has no zone, so it could be off by hours: add Z for UTC or an offset such as +01:00, as in {EXAMPLE}"
        )),
        None => Err(format!(
            "give the number of an operation, or a date with a time and a zone, such as {EXAMPLE}"
        )),
    }
}

/// Also takes a duration, which counts back from now.
pub(crate) fn parse_start(text: &str) -> Result<Cut, String> {
    let cut = parse_cut(text);
    match humantime::parse_duration(text) {
        Ok(age) if cut.is_err() => Ok(Cut::Time(nanoseconds(since_epoch().saturating_sub(age)))),
        _ => cut.map_err(|advice| format!("{advice}. A duration such as 1h works too")),
    }
}

/// Returns `None` unless the text has the form of a time with a zone.
fn parse_time(text: &str) -> Option<Result<u64, String>> {
    // `date -Ins` puts a comma before the fraction.
    let text =
        text.to_ascii_uppercase().replace("UTC", "Z").replace(',', ".").replacen('T', " ", 1);
    let formats = ["%Y-%m-%d %H:%M:%S%.f %#z", "%Y-%m-%d %H:%M %#z"];
    let time = formats.iter().find_map(|format| DateTime::parse_from_str(&text, format).ok())?;

    let since_epoch = time.timestamp_nanos_opt().and_then(|count| u64::try_from(count).ok());
    Some(since_epoch.ok_or_else(|| "the year must be between 1970 and 2261".into()))
}

/// Shows a replicated time with all its digits, so that `--until` takes it for the same operation.
pub(crate) fn exact(time: u64) -> String {
    humantime::format_rfc3339_nanos(UNIX_EPOCH + Duration::from_nanos(time)).to_string()
}

/// Shows a replicated time to the second, with its age.
pub(crate) fn with_age(time: u64) -> String {
    let time = Duration::from_nanos(time);
    let age = crate::actors::rounded(since_epoch().saturating_sub(time).as_secs());
    format!("{} ({age} ago)", humantime::format_rfc3339_seconds(UNIX_EPOCH + time))
}

fn since_epoch() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn nanoseconds(time: Duration) -> u64 {
    time.as_nanos().try_into().unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME: u64 = 1_799_071_320_000_000_000;

    #[test]
    fn a_time_may_be_written_as_the_usual_tools_print_it() {
        for (text, time) in [
            (EXAMPLE, TIME),
            ("2027-01-04t14:02z", TIME),
            (" 2027-01-04 14:02:00 UTC\n", TIME),
            ("2027-01-04T15:02:00+01:00", TIME),
            ("2027-01-04 08:32:00 -0530", TIME),
            ("2027-01-04 15:02:00.25+01", TIME + 250_000_000),
            ("2027-01-04T14:02:00,000000007+00:00", TIME + 7),
            (&exact(TIME + 1), TIME + 1),
        ] {
            assert_eq!(parse_cut(text), Ok(Cut::Time(time)), "{text}");
        }
        assert_eq!(parse_cut("42"), Ok(Cut::Op(42)));
    }

    #[test]
    fn a_time_that_could_mean_several_is_refused_with_the_cause() {
        for (text, cause) in [
            ("2027-01-04T14:02:00", "no zone"),
            ("2027-01-04 14:02:00.5", "no zone"),
            ("2027-01-04 14:02", "no zone"),
            ("2027-01-04 14:02:00 CET", "a time and a zone"),
            ("2027-01-04", "a time and a zone"),
            ("2027-02-30T14:02:00Z", "a time and a zone"),
            ("14:02Z", "a time and a zone"),
            ("1h", "a time and a zone"),
            ("-1", "a time and a zone"),
            ("", "a time and a zone"),
            ("27-01-04T14:02:00Z", "between 1970"),
            ("9999-01-04T14:02:00Z", "between 1970"),
        ] {
            let error = parse_cut(text).expect_err(text);
            assert!(error.contains(cause), "{text}: {error}");
        }
    }

    #[test]
    fn a_start_may_also_be_an_age() {
        let before = nanoseconds(since_epoch());
        let Ok(Cut::Time(start)) = parse_start("1h") else { panic!("a duration is a time") };
        assert!((before..=nanoseconds(since_epoch())).contains(&(start + 3_600_000_000_000)));

        assert_eq!(parse_start("0"), Ok(Cut::Op(0)));
        assert_eq!(parse_start("1000 years"), Ok(Cut::Time(0)));
    }
}
