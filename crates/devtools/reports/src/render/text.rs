//! Texts for people.

/// Returns milliseconds with a unit and about three digits, such as `4.20 ms` or `12.5 s`.
#[must_use]
pub fn duration(millis: f64) -> String {
    match millis {
        ..9.995 => format!("{millis:.2} ms"),
        ..999.5 => format!("{millis:.0} ms"),
        _ => format!("{:.1} s", millis / 1e3),
    }
}

/// Returns the output of a program without colours, and without characters that control a terminal
/// or that XML forbids.
#[must_use]
pub fn printable(text: &str) -> String {
    let mut pieces = text.split("\u{1b}[");
    let first = pieces.next();
    let after_code = |piece| {
        let rest = str::trim_start_matches(piece, |it: char| it.is_ascii_digit() || it == ';');
        rest.strip_prefix(|it: char| it.is_ascii_alphabetic()).unwrap_or(rest)
    };
    let is_kept = |it: &char| {
        matches!(it, '\n' | '\t') || !(it.is_control() || matches!(it, '\u{fffe}' | '\u{ffff}'))
    };
    first.into_iter().chain(pieces.map(after_code)).flat_map(str::chars).filter(is_kept).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_about_three_digits() {
        for (millis, text) in
            [(0.0, "0.00 ms"), (4.2, "4.20 ms"), (123.4, "123 ms"), (999.9, "1.0 s")]
        {
            assert_eq!(duration(millis), text);
        }
    }

    #[test]
    fn output_loses_its_control_characters() {
        let output = "\u{1b}[1;31mred\u{1b}[0m\0\r\n\t<é>\u{1b}]\u{ffff}";
        assert_eq!(printable(output), "red\n\t<é>]");
    }
}
