//! Requests to the services for monitoring, and the languages in them.

use std::path::PathBuf;

use http::Request;
use meridian_aws_protocol::documents::Protocol;
use meridian_crypto::{SealedSecret, SecretBinding, SecretBytes};
use meridian_event_patterns::{Input, LogPattern, Pattern, RuleFacts, Selector};
use meridian_model::{AccountId, Partition, ServiceError, Timestamp};
use meridian_monitoring::Budget;
use meridian_monitoring::events::RuleCache;
use meridian_monitoring::metrics::MetricStore;
use meridian_monitoring::operations::OPERATIONS;
use meridian_monitoring::{Host, MonitoringCall, Operation, Reply, Scope, Settings, TagFacts};
use meridian_state::RegionState;
use serde_json::{Map, Value, json};

const NOW: Timestamp = Timestamp::from_millis(1_700_000_000_000);

/// Allows everything, so that requests reach all code.
struct Permissive;

impl Host for Permissive {
    fn allow(&self, _: &str, _: &str, _: TagFacts<'_>) -> Result<(), ServiceError> {
        Ok(())
    }

    fn check_part(&self, _: &str, _: &str, _: TagFacts<'_>) -> Result<(), ServiceError> {
        Ok(())
    }

    fn seal(&self, _: &SecretBinding, _: &SecretBytes) -> Result<SealedSecret, ServiceError> {
        Err(ServiceError::sealed_node())
    }
}

fn account() -> AccountId {
    "111122223333".parse().expect("valid")
}

/// Runs a call in an empty Region. A refusal must be the fault of the client.
fn run(call: &MonitoringCall) -> Result<Value, ServiceError> {
    let scope = Scope {
        console: None,
        is_secure: false,
        is_suspended: false,
        rules: &RuleCache::default(),
        budget: &Budget::default(),
        state: &RegionState::new("us-east-1".parse().expect("valid"), Partition::Aws),
        metrics: &MetricStore::new(PathBuf::new(), 1),
        settings: &Settings { is_for_development: true, ..Settings::default() },
        host: &Permissive,
        account: account(),
        principal: "",
        api_url: "",
        now: NOW,
    };
    let _ = call.recorded_parameters();
    let step = call.run(scope).inspect_err(|error| assert!(error.code.status() < 500, "{error}"));
    step.map(|step| match step {
        Reply::Done(response) | Reply::Change(_, response) => response,
        Reply::Search(_) | Reply::Record(_) | Reply::Tag(_) => Value::Null,
    })
}

fn first_line(input: &[u8]) -> (&[u8], &[u8]) {
    let end = input.iter().position(|byte| *byte == b'\n');
    end.map_or((input, &[]), |end| (&input[..end], &input[end + 1..]))
}

/// Decodes and runs a request. The first line has the service, the protocol and the operation; the
/// body in JSON, CBOR or as a form follows.
pub fn monitoring_requests(input: &[u8]) {
    let (line, body) = first_line(input);
    let line = String::from_utf8_lossy(line);
    let [service, protocol, name] = line.split(' ').collect::<Vec<_>>()[..] else { return };
    let authorization = format!(
        "AWS4-HMAC-SHA256 Credential=a/20231114/us-east-1/{service}/aws4_request, \
         SignedHeaders=host, Signature=0"
    );
    let request = Request::post("/").header("authorization", authorization);
    let request = match protocol {
        "cbor" => request.uri(name).header("smithy-protocol", "rpc-v2-cbor"),
        "json" => request.header("x-amz-target", name),
        _ => request,
    };
    let Ok((parts, ())) = request.body(()).map(Request::into_parts) else { return };
    let Some(protocol) = Protocol::of(&parts) else { return };
    let response = match meridian_monitoring::MonitoringCall::decode(protocol, &parts, body)
        .and_then(|call| run(&call))
    {
        Ok(output) => protocol.success("Operation", &output, "request"),
        Err(error) => protocol.refusal(&error, "request"),
    };
    let is_xml = response.headers()["content-type"] == "text/xml";
    let has_markup = String::from_utf8_lossy(response.body()).contains("<script>");
    assert!(!(is_xml && has_markup), "input in a response must be escaped");
}

/// Returns the parameters of `GetMetricData` with an expression.
fn metric_data(expression: &str) -> Map<String, Value> {
    let metric = json!({"Namespace": "a", "MetricName": "b"});
    let queries = json!([
        {"Id": "m", "MetricStat": {"Metric": metric, "Period": 60, "Stat": "Sum"}},
        {"Id": "f", "Expression": "FILL(m, 1)"},
        {"Id": "e", "Expression": expression},
    ]);
    let parameters = [
        ("MetricDataQueries", queries),
        ("StartTime", json!(1_699_999_000)),
        ("EndTime", json!(1_700_000_000)),
    ];
    parameters.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Evaluates an expression of metric math.
pub fn metric_expressions(input: &[u8]) {
    let operation = Operation::find(
        meridian_aws_protocol::sigv4::MonitoringService::CloudWatch,
        "GetMetricData",
    );
    let parameters = metric_data(&String::from_utf8_lossy(input));
    let _ = run(&MonitoringCall { operation: operation.expect("it exists"), parameters });
}

/// Gives each operation a token for its own query, with any position in it.
pub fn page_tokens(position: &[u8]) {
    for operation in OPERATIONS {
        let parameters = match operation.name {
            "GetMetricData" => metric_data("f * 2"),
            name if name.contains("ServiceQuotas") => {
                Map::from_iter([("ServiceCode".into(), "kms".into())])
            }
            _ => Map::new(),
        };
        let mut call = MonitoringCall { operation, parameters };
        let is_tagging =
            operation.service == meridian_aws_protocol::sigv4::MonitoringService::Tagging;
        let name = if is_tagging { "PaginationToken" } else { "NextToken" };
        call.parameters.insert(name.to_owned(), call.page_token(account(), position).into());
        let _ = run(&call);
    }
}

/// Reads the first line as an event pattern, a filter pattern, a selector, a path and a template,
/// and applies each to the event that follows.
pub fn event_patterns(input: &[u8]) {
    let (text, event) = first_line(input);
    let text = String::from_utf8_lossy(text);
    let event: Value = serde_json::from_slice(event).unwrap_or_default();
    if let Ok(pattern) = Pattern::parse(&text)
        && pattern.matches(&event)
        && let Some(source) = event["source"].as_str()
    {
        assert!(pattern.may_match_field("source", source), "a rule would be skipped wrongly");
    }
    let _ = LogPattern::parse(&text).map(|pattern| pattern.matches(&event));
    let _ = Selector::parse(&text).map(|it| (it.text_in(&event), it.number_in(&event)));
    let paths = [("a".to_owned(), "$.detail.a".to_owned())].into();
    for transformation in [Input::path(&text), Input::transformer(&paths, &text)].iter().flatten() {
        let _ = transformation.apply(&event, &RuleFacts { arn: "", name: "", ingestion_time: "" });
    }
}
