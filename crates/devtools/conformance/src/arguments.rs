//! The command line, and the settings that follow from it and from the environment.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use meridian_aws_protocol::sigv4::ClientCredentials;
use meridian_client::{Endpoint, Signer};
use meridian_model::Region;
use meridian_system::shown_text::server_url;
use meridian_system::time_text::parse_duration;

/// Check whether a KMS endpoint responds the same way as AWS KMS.
///
/// Credentials are read from AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN, and
/// must allow all KMS operations. The exit code is 0 if every response matches AWS, 1 if some
/// differ, and 2 for any other error.
#[derive(Debug, Args)]
pub struct ConformanceArguments {
    /// Endpoint URL. Defaults to AWS_ENDPOINT_URL_KMS or AWS_ENDPOINT_URL.
    #[arg(long, value_name = "URL")]
    pub(crate) endpoint: Option<String>,
    /// Region to sign requests for. Defaults to AWS_REGION or AWS_DEFAULT_REGION.
    #[arg(long)]
    pub(crate) region: Option<Region>,
    /// Second Region, for the multi-Region key cases. Without it, those cases are skipped.
    #[arg(long, value_name = "REGION")]
    pub(crate) other_region: Option<Region>,
    /// Endpoint URL for the second Region. Defaults to --endpoint with the Region name swapped.
    #[arg(long, value_name = "URL", requires = "other_region")]
    pub(crate) other_endpoint: Option<String>,
    /// PEM file with the CA certificates to trust for HTTPS. Defaults to the system's CAs.
    #[arg(long, value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,
    /// JSON file with additional cases, which override built-in cases that have the same name. Can
    /// be repeated.
    #[arg(long, value_name = "FILE")]
    pub(crate) cases: Vec<PathBuf>,
    /// Run only the cases whose topic or name contains this string.
    #[arg(long, value_name = "TEXT")]
    pub(crate) only: Option<String>,
    /// List the cases without sending any requests.
    #[arg(long, conflicts_with = "clean")]
    pub(crate) list: bool,
    /// JSON file that lists known differences, as an object that maps case names to reasons. You
    /// can use `*` as a wildcard in names.
    #[arg(long, value_name = "FILE")]
    pub(crate) known: Option<PathBuf>,
    /// Only clean up the keys and aliases left behind by earlier runs.
    #[arg(long)]
    pub(crate) clean: bool,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Format::Text)]
    pub(crate) format: Format,
    /// Write the results to this file instead of standard output.
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// Stop the run after this long, then clean up what it created.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_max_time)]
    pub(crate) max_time: Duration,
    /// Maximum number of keys to create.
    #[arg(long, value_name = "N", default_value_t = 500)]
    pub(crate) max_keys: usize,
    #[command(flatten)]
    pub(crate) consent: Consent,
}

impl ConformanceArguments {
    /// Returns the same arguments with JSON as the format.
    #[must_use]
    pub fn in_json(self) -> Self {
        Self { format: Format::Json, ..self }
    }
}

fn parse_max_time(text: &str) -> Result<Duration, String> {
    let time = parse_duration(text)?;
    let is_allowed = (Duration::from_secs(1)..=Duration::from_hours(24)).contains(&time);
    is_allowed.then_some(time).ok_or_else(|| "must be between 1s and 24h".to_owned())
}

/// Consent to requests to other machines.
#[derive(Debug, Args)]
pub(crate) struct Consent {
    /// Don't ask for confirmation before sending requests to a remote machine.
    #[arg(long)]
    pub(crate) yes: bool,
    /// Allow plain HTTP to a remote machine. Anyone on the network path can then read the requests.
    #[arg(long)]
    pub(crate) allow_plain_http: bool,
}

/// Format of the results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// The differences, followed by totals for each topic.
    Text,
    /// Full results, in machine-readable form.
    Json,
    /// A Markdown section that you can include in documentation.
    Markdown,
}

/// Reads an environment variable; one that is empty does not count.
pub(crate) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// One Region of an endpoint, not resolved yet.
pub(crate) struct Target {
    pub(crate) region: Region,
    pub(crate) url: String,
    pub(crate) endpoint: Endpoint,
    pub(crate) signer: Signer,
}

/// Returns the Region of the run and, if there is one, the second Region.
///
/// # Errors
/// If the endpoint, the Region or the credentials are missing or invalid.
pub(crate) fn targets(
    arguments: &ConformanceArguments,
    environment: Environment<'_>,
) -> Result<Vec<Target>> {
    let url = arguments
        .endpoint
        .clone()
        .or_else(|| environment("AWS_ENDPOINT_URL_KMS"))
        .or_else(|| environment("AWS_ENDPOINT_URL"))
        .context(
            "no endpoint: pass --endpoint or set AWS_ENDPOINT_URL, for example to \
             http://127.0.0.1:7600 for `meridian dev`",
        )?;
    let region = match &arguments.region {
        Some(region) => region.clone(),
        None => environment("AWS_REGION")
            .or_else(|| environment("AWS_DEFAULT_REGION"))
            .context("no Region: pass --region or set AWS_REGION")?
            .parse()
            .context("AWS_REGION or AWS_DEFAULT_REGION")?,
    };
    let first = target(region.clone(), &url, arguments.ca.as_deref(), environment)?;
    let mut targets = vec![first];
    if let Some(other) = &arguments.other_region {
        anyhow::ensure!(*other != region, "--other-region must be different from {region}");
        let replaced = || url.replace(region.as_str(), other.as_str());
        let url = arguments.other_endpoint.clone().unwrap_or_else(replaced);
        targets.push(target(other.clone(), &url, arguments.ca.as_deref(), environment)?);
    }
    Ok(targets)
}

fn target(
    region: Region,
    url: &str,
    ca: Option<&Path>,
    environment: Environment<'_>,
) -> Result<Target> {
    let url = server_url(url)?;
    let endpoint = Endpoint::parse(&url, ca)?;
    let needed = |name: &str| {
        environment(name).with_context(|| format!("no credentials: {name} is not set"))
    };
    let credentials =
        ClientCredentials::new(&needed("AWS_ACCESS_KEY_ID")?, &needed("AWS_SECRET_ACCESS_KEY")?);
    let mut signer = Signer::new(credentials, region.clone(), &endpoint);
    if let Some(token) = environment("AWS_SESSION_TOKEN") {
        signer = signer.with_session_token(&token)?;
    }
    Ok(Target { region, url, endpoint, signer })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        arguments: ConformanceArguments,
    }

    fn found(line: &str, variables: &[(&str, &str)]) -> Result<Vec<(String, String)>> {
        let words = std::iter::once("conformance").chain(line.split_whitespace());
        let arguments = Line::try_parse_from(words)?.arguments;
        let environment = |name: &str| {
            let found = variables.iter().find(|(variable, _)| *variable == name)?;
            Some(found.1.to_owned())
        };
        let targets = targets(&arguments, &environment)?;
        Ok(targets.into_iter().map(|target| (target.region.to_string(), target.url)).collect())
    }

    const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")];

    #[test]
    fn options_come_before_the_environment() {
        let general = ("AWS_ENDPOINT_URL", "http://127.0.0.1:1");
        let kms = ("AWS_ENDPOINT_URL_KMS", "http://127.0.0.1:2");
        let region = ("AWS_DEFAULT_REGION", "eu-west-1");
        for (line, more, expected) in [
            ("", vec![general, region], ("eu-west-1", "http://127.0.0.1:1")),
            ("", vec![general, kms, region], ("eu-west-1", "http://127.0.0.1:2")),
            (
                "--endpoint http://127.0.0.1:3 --region us-east-1",
                vec![general, kms, region],
                ("us-east-1", "http://127.0.0.1:3"),
            ),
        ] {
            let variables = [&KEYS[..], &more].concat();
            let found = found(line, &variables).expect("complete");
            assert_eq!(found, [(expected.0.to_owned(), expected.1.to_owned())], "{line}");
        }
    }

    #[test]
    fn the_second_region_has_its_own_url() {
        let line = "--endpoint http://kms.us-east-1.localhost --region us-east-1 \
                    --other-region eu-west-1";
        let found = found(line, &KEYS).expect("complete");
        assert_eq!(found[1].1, "http://kms.eu-west-1.localhost");
    }

    #[test]
    fn what_is_missing_is_named() {
        let endpoint = "--endpoint http://127.0.0.1:1";
        for (line, variables, part) in [
            ("", &KEYS[..], "--endpoint"),
            (endpoint, &KEYS, "--region"),
            ("--endpoint http://127.0.0.1:1 --region us-east-1", &[], "AWS_ACCESS_KEY_ID"),
            ("--endpoint ftp://x --region us-east-1", &KEYS, "ftp"),
            (
                "--endpoint http://127.0.0.1:1 --region us-east-1 --other-region us-east-1",
                &KEYS,
                "must be different from",
            ),
        ] {
            let error = found(line, variables).expect_err(line);
            assert!(format!("{error:#}").contains(part), "{line}: {error:#}");
        }
    }
}
