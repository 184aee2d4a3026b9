//! Calls as commands of the AWS CLI, and words for a shell.

use std::fmt::Write as _;

use heck::ToKebabCase as _;
use meridian_aws_protocol::sigv4::{MonitoringService, Service};
use meridian_model::Region;
use serde_json::{Map, Value};

use crate::client::Call;

/// Returns a word that a shell takes as it is. Control characters are shown as escapes.
fn quoted(word: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_./:=,@+%".contains(it);
    // zsh replaces `=name` by the path of a program.
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(is_plain) {
        return word.to_owned();
    }
    if !word.chars().any(is_invisible) {
        return format!("'{}'", word.replace('\'', r"'\''"));
    }
    let mut text = "$'".to_owned();
    for character in word.chars() {
        match character {
            // A shell without `$'…'` would take `\'` for the end, and run the rest.
            '\'' => text.push_str("\\047"),
            '\\' => text.push_str("\\\\"),
            '\n' => text.push_str("\\n"),
            _ if is_invisible(character) => {
                for byte in character.to_string().bytes() {
                    let _ = write!(text, "\\x{byte:02x}");
                }
            }
            _ => text.push(character),
        }
    }
    text + "'"
}

/// Returns whether a character could make a command look like another one.
fn is_invisible(character: char) -> bool {
    let changes_direction = matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    character.is_control() || changes_direction
}

/// Returns a command line, with each word quoted.
pub(crate) fn command_line<S: AsRef<str>>(words: impl IntoIterator<Item = S>) -> String {
    words.into_iter().map(|word| quoted(word.as_ref())).collect::<Vec<_>>().join(" ")
}

impl<T> Call<T> {
    /// Returns the command of the AWS CLI that makes this call.
    pub(super) fn command(&self, region: &Region, endpoint: &str) -> String {
        let region = self.region.as_ref().unwrap_or(region);
        let operation = self.operation.to_kebab_case();
        let start = ["aws", program(self.service), &operation, "--region", region.as_str()];
        let mut words = vec![command_line(start), command_line(["--endpoint-url", endpoint])];
        let mut parameters = self.parameters.as_object().cloned().unwrap_or_default();
        let mut replaced = self.replaced.clone();
        replaced.retain(|(name, _)| parameters.remove(*name).is_some());
        words.extend(arguments(parameters));
        words.extend(replaced.iter().map(|(name, shown)| format!("{} {shown}", option(name))));
        words.join(" ")
    }
}

const fn program(service: Service) -> &'static str {
    match service {
        Service::Monitoring(MonitoringService::CloudWatch) => "cloudwatch",
        Service::Monitoring(MonitoringService::ServiceQuotas) => "service-quotas",
        other => other.as_str(),
    }
}

fn option(parameter: &str) -> String {
    match parameter {
        "Endpoint" => "--notification-endpoint".to_owned(),
        "OKActions" => "--ok-actions".to_owned(),
        _ => format!("--{}", parameter.to_kebab_case()),
    }
}

fn arguments(parameters: Map<String, Value>) -> Vec<String> {
    if parameters.iter().any(|(name, value)| would_be_fetched(name, value)) {
        return vec![command_line(["--cli-input-json", &Value::Object(parameters).to_string()])];
    }
    parameters.iter().map(|(name, value)| argument(&option(name), value)).collect()
}

/// Returns whether the CLI would replace a text by the content of a file or a URL.
fn would_be_fetched(name: &str, value: &Value) -> bool {
    let starts = |schemes: [&str; 2]| {
        value.as_str().is_some_and(|text| schemes.iter().any(|it| text.starts_with(it)))
    };
    starts(["file://", "fileb://"]) || starts(["http://", "https://"]) && name != "Endpoint"
}

fn argument(option: &str, value: &Value) -> String {
    match value {
        Value::Bool(true) => option.to_owned(),
        Value::Bool(false) => option.replacen("--", "--no-", 1),
        Value::String(text) if text.starts_with('-') => quoted(&format!("{option}={text}")),
        Value::String(text) => format!("{option} {}", quoted(&on_one_line(option, text))),
        Value::Number(number) if number.as_f64().is_some_and(f64::is_sign_negative) => {
            format!("{option}={number}")
        }
        Value::Null | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
            format!("{option} {}", quoted(&value.to_string()))
        }
    }
}

/// Returns a document of JSON without its indentation, and other texts as they are.
fn on_one_line(option: &str, text: &str) -> String {
    let is_document = matches!(option, "--policy" | "--event-pattern" | "--event");
    if is_document && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok() {
        return text.lines().map(str::trim).collect();
    }
    text.to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn arguments_of(call: &Call) -> String {
        let command = call.command(&"eu-west-1".parse().unwrap(), "http://h");
        command.split_once("http://h ").unwrap().1.to_owned()
    }

    #[test]
    fn a_shell_reads_every_word_back() {
        let words = ["a", "", "a b", "it's", "$(id) `id` !1", "a\nb\\n'\u{1b}[2J", "\u{202e}é*"];
        for word in words {
            let script = format!("printf %s {}", quoted(word));
            assert!(!script.chars().any(is_invisible), "{script}");
            let output = std::process::Command::new("bash").args(["-c", &script]).output();
            assert_eq!(output.unwrap().stdout, word.as_bytes(), "{script}");
        }
    }

    #[test]
    fn a_shell_without_escapes_runs_nothing() {
        let script = format!(": {}", quoted("a\n'; echo run #"));
        let output = std::process::Command::new("sh").args(["-c", &script]).output();
        assert_eq!(output.unwrap().stdout, b"");
    }

    #[test]
    fn texts_are_never_options_or_files() {
        let of = |text| {
            arguments_of(&Call::of_json(Service::Kms, "CreateKey", json!({"Description": text})))
        };
        assert_eq!(of("--debug"), "--description=--debug");
        assert_eq!(
            of("file:///etc/passwd"),
            r#"--cli-input-json '{"Description":"file:///etc/passwd"}'"#
        );
    }

    #[test]
    fn secrets_are_replaced() {
        let call = Call::of_json(
            Service::Kms,
            "Do",
            json!({"KeyStorePassword": "1234", "MultiRegion": true}),
        );
        let shown = arguments_of(&call.shown_as("KeyStorePassword", "\"$PIN\""));
        assert_eq!(shown, "--multi-region --key-store-password \"$PIN\"");
    }
}
