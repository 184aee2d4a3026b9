//! Numbers and times as text.

use std::time::Duration;

use maud::{Markup, html};
use meridian_model::Timestamp;
use time::OffsetDateTime;
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;

/// Returns a count as a number for charts and rates.
#[allow(clippy::cast_precision_loss)] // exact up to 2^53
pub(crate) fn real(count: impl TryInto<u64>) -> f64 {
    count.try_into().map_or(0.0, |count| count as f64)
}

/// Returns a number with separators, and with decimals only if it is small: `12,480`, `2.4`.
pub(crate) fn number(value: f64) -> String {
    let decimals = [(100.0, 0), (1.0, 1), (0.01, 2)].into_iter().find(|it| value.abs() >= it.0);
    let text = format!("{:.*}", decimals.map_or(3, |it| it.1), value.abs());
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    let mut result = if value < 0.0 { "-" } else { "" }.to_owned();
    for (index, digit) in whole.chars().enumerate() {
        result.extend((index > 0 && (whole.len() - index).is_multiple_of(3)).then_some(','));
        result.push(digit);
    }
    match fraction.trim_end_matches('0') {
        "" => result,
        fraction => format!("{result}.{fraction}"),
    }
}

/// Returns a count with its noun: `1 key`, `1,284 keys`, `2 aliases`.
pub(crate) fn count(count: impl TryInto<u64>, noun: &str) -> String {
    let text = number(real(count));
    match (text.as_str(), noun.strip_suffix('y').filter(|_| !noun.ends_with("ey") && noun != "day"))
    {
        ("1", _) => format!("1 {noun}"),
        (_, Some(stem)) => format!("{text} {stem}ies"),
        (_, None) => format!("{text} {noun}{}", if noun.ends_with('s') { "es" } else { "s" }),
    }
}

/// Returns milliseconds with a fitting unit: `41 ms`, `4.2 s`, `6 min`, `3 d`.
pub(crate) fn millis(value: f64) -> String {
    let units =
        [(172.8e6, 86.4e6, "d"), (7.2e6, 3.6e6, "h"), (120e3, 60e3, "min"), (1e3, 1e3, "s")];
    let found = units.into_iter().find(|(least, ..)| value.abs() >= *least);
    let (amount, unit) = found.map_or((value, "ms"), |(_, size, unit)| (value / size, unit));
    let is_precise = amount.abs() < 10.0 && unit.ends_with('s');
    format!("{} {unit}", number(if is_precise { amount } else { amount.round() }))
}

pub(crate) fn duration(duration: Duration) -> String {
    millis(duration.as_secs_f64() * 1e3)
}

/// Returns a size with a fitting unit: `412 GiB`.
pub(crate) fn bytes(bytes: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    let (shift, unit) = units.into_iter().find(|it| bytes >> it.0 > 0).unwrap_or((0, "bytes"));
    format!("{} {unit}", number(real(bytes) / real(1_u64 << shift)))
}

fn formatted(at: Timestamp, format: &[BorrowedFormatItem<'_>]) -> String {
    let seconds = i64::try_from(at.as_millis() / 1_000).unwrap_or(i64::MAX);
    let at = OffsetDateTime::from_unix_timestamp(seconds).ok();
    at.and_then(|at| at.format(format).ok()).unwrap_or_default()
}

/// Returns `14:24`.
pub(crate) fn clock(at: Timestamp) -> String {
    formatted(at, format_description!("[hour]:[minute]"))
}

/// Returns `14:24:05`.
pub(crate) fn clock_with_seconds(at: Timestamp) -> String {
    formatted(at, format_description!("[hour]:[minute]:[second]"))
}

/// Returns `2026-03-02`.
pub(crate) fn date(at: Timestamp) -> String {
    formatted(at, format_description!("[year]-[month]-[day]"))
}

/// Returns `text` as a time. The script adds the local time as a tooltip.
pub(crate) fn time_as(at: Timestamp, text: &str) -> Markup {
    html! { time datetime={ (date(at)) "T" (clock_with_seconds(at)) "Z" } { (text) } }
}

/// Returns `2026-03-02 09:14 UTC`.
pub(crate) fn time(at: Timestamp) -> Markup {
    time_as(at, &format!("{} {} UTC", date(at), clock(at)))
}

/// Returns `12 min ago` or `in 7 d`.
pub(crate) fn ago(at: Timestamp, now: Timestamp) -> Markup {
    let whole = |time: Duration| duration(Duration::from_secs(time.as_secs().max(1)));
    if at.since(now) > Duration::from_secs(5) {
        return time_as(at, &format!("in {}", whole(at.since(now))));
    }
    time_as(at, &format!("{} ago", whole(now.since(at))))
}

/// Returns an account in groups of four digits.
pub(crate) fn account(account: impl std::fmt::Display) -> String {
    let digits: Vec<char> = account.to_string().chars().collect();
    digits.chunks(4).map(String::from_iter).collect::<Vec<_>>().join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_separators_and_few_decimals() {
        let values = [0.0, 0.034, 2.44, 100.4, 12_480.0, -1_234_567.0];
        assert_eq!(values.map(number), ["0", "0.03", "2.4", "100", "12,480", "-1,234,567"]);
        assert_eq!([41.3, 4_200.0, 360e3].map(millis), ["41 ms", "4.2 s", "6 min"]);
        let counts = [count(1, "key"), count(2, "key"), count(0, "alias"), count(2, "policy")];
        assert_eq!(counts, ["1 key", "2 keys", "0 aliases", "2 policies"]);
    }
}
