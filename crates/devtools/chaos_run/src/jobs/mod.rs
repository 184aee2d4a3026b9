//! The user's `--probe` and `--check`: a URL or a command that either succeeds or fails.
//! `probing` calls the probe during a run, at the `pace` that suits the application.

mod pace;
mod probing;

use std::fmt;
use std::process::{Command, Stdio};
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Result, ensure};
use http::{Method, Uri};
use meridian_client::{Endpoint, Url, send_once};
use meridian_reports::report::CheckRun;
use meridian_system::error_text::with_causes;
use serde::Deserialize;
use tokio::time::timeout;

pub(crate) use self::probing::probe;
use crate::programs::{self, Group, NAME_WORDS, Output, failure, shown};

const UNREACHABLE: &str = "could not connect";
const CHECK_LIMIT: Duration = Duration::from_mins(10);

#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Written")]
pub(crate) enum Job {
    /// It succeeds if a GET request gets a status from 200 to 299.
    Url(Box<Url>),
    /// A line for the shell.
    Line(String),
    /// A program with its arguments.
    Words(Vec<String>),
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a URL, a command line, or a list of words")]
enum Written {
    Text(String),
    Words(Vec<String>),
}

impl TryFrom<Written> for Job {
    type Error = String;

    fn try_from(written: Written) -> Result<Self, String> {
        match written {
            Written::Text(text) => text.parse(),
            Written::Words(words) if words.is_empty() => "".parse(),
            Written::Words(words) => Ok(Self::Words(words)),
        }
    }
}

impl FromStr for Job {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let first_word = text.split_whitespace().next().ok_or("the command is empty")?;
        if !first_word.contains("://") || first_word.contains("=http") {
            return Ok(Self::Line(text.to_owned()));
        }
        let url = Url::parse(text).map_err(|error| format!("invalid URL: {}", error.reason()))?;
        match url.user {
            None => Ok(Self::Url(Box::new(url))),
            Some(_) => Err("the URL can't have a user name; use a command such as curl".to_owned()),
        }
    }
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // The rest may have a token.
            Self::Url(url) => write!(f, "{}://{}", url.scheme, url.authority),
            Self::Line(_) | Self::Words(_) => f.write_str(&shown(&self.words(), NAME_WORDS)),
        }
    }
}

impl Job {
    fn words(&self) -> Vec<&str> {
        match self {
            Self::Url(_) => Vec::new(),
            Self::Line(line) => line.split_whitespace().collect(),
            Self::Words(words) => words.iter().map(String::as_str).collect(),
        }
    }

    /// Refuses a command that can't start, which would count against the application, and one that
    /// can't fail.
    pub(crate) fn check_program(&self) -> Result<()> {
        ensure!(
            !ignores_http_errors(&self.words().join(" ")),
            "curl succeeds even if the server reports an error; add --fail, or pass only the URL"
        );
        let (program, exists) = match self {
            Self::Url(_) => return Ok(()),
            Self::Words(words) => (words[0].as_str(), programs::exists(words[0].as_ref())),
            Self::Line(line) => {
                let word = line.split_whitespace().next().unwrap_or_default();
                let is_plain = word.chars().all(|it| it.is_alphanumeric() || "/._-:".contains(it));
                let mut lookup = Command::new(shell());
                lookup.args(["-c", r#"command -v -- "$0""#, word]).stdout(Stdio::null());
                (word, !is_plain || lookup.status()?.success())
            }
        };
        ensure!(exists, "can't find an executable called {program:?}; a URL begins with http://");
        Ok(())
    }

    /// Does the job once. Returns why it has failed.
    async fn call(&self, group: &Group, output: &Output) -> Result<(), String> {
        let run = async |words: &[&str]| {
            failure(async { group.spawn(words, output)?.wait().await }.await).map_or(Ok(()), Err)
        };
        let result = match self {
            Self::Url(url) => get(url, output).await,
            // Otherwise `| tee log` would hide every failure.
            Self::Line(line) => run(&[shell(), "-o", "pipefail", "-c", line]).await,
            Self::Words(_) => run(&self.words()).await,
        };
        result.map_err(|problem| output.explain(&problem))
    }

    /// Calls the job once, after the run.
    pub(crate) async fn check(&self, group: Group) -> CheckRun {
        let output = Output::default();
        let result = timeout(CHECK_LIMIT, self.call(&group, &output)).await;
        let failure = result.map_or(Some("did not finish in ten minutes".to_owned()), Result::err);
        CheckRun { target: self.to_string(), failure, output: output.text() }
    }
}

/// Returns a shell that has the option `pipefail`. Systems without Bash use BusyBox.
fn shell() -> &'static str {
    if programs::exists("bash".as_ref()) { "bash" } else { "sh" }
}

/// Returns whether the result of a command line is that of a `curl` without `--fail`.
fn ignores_http_errors(line: &str) -> bool {
    let last_command = line.rsplit([';', '|']).flat_map(|it| it.rsplit("&&")).next();
    let words = last_command.unwrap_or_default().split_whitespace();
    let mut from_curl = words.skip_while(|word| word.rsplit('/').next() != Some("curl"));
    let fails = |word: &str| match word.strip_prefix("--") {
        Some(name) => ["fail", "fail-with-body"].contains(&name),
        None => word.starts_with('-') && word.contains('f'),
    };
    from_curl.next().is_some() && !from_curl.any(fails)
}

async fn get(url: &Url, output: &Output) -> Result<(), String> {
    let unreachable = |error: anyhow::Error| format!("{UNREACHABLE}: {error:#}");
    let broken = |error| format!("got no complete response: {}", with_causes(&error));
    let endpoint = Endpoint::of(url, None).map_err(unreachable)?;
    let stream = endpoint.connect().await.map_err(unreachable)?;
    let request = endpoint.request(Method::GET, Uri::from(url.path.clone()), Vec::new());
    let mut response = send_once(stream, request).await.map_err(broken)?;
    while let Some(bytes) = response.next().await.map_err(broken)? {
        output.add(&bytes);
    }
    if response.status.is_success() {
        Ok(())
    } else {
        Err(format!("got HTTP status {}", response.status.as_u16()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn curl_needs_a_way_to_fail() {
        for (line, expected) in [
            ("curl -s http://a/", true),
            ("cd x && A=1 /usr/bin/curl --form a=b http://a/", true),
            ("curl -fsS http://a/", false),
            ("curl http://a/ --fail-with-body", false),
            ("cd x; timeout 5 curl http://a/", true),
            ("curl -s http://a/|grep done", false),
        ] {
            assert_eq!(ignores_http_errors(line), expected, "{line}");
        }
    }
}
