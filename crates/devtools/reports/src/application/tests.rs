//! Runs of 20 s whose first step is at 4 s.

use meridian_faults::traffic::{Burst, KINDS_MAX, KeyUse, Reply, RequestKind, Retry};

use super::requests::Requests;
use super::*;

const TIMES: Times = Times { first_step_ms: 4_000, end_ms: 20_000 };

/// Parses lines such as `Encrypt us ok 0-4000 mrk-1@us /8000`: an operation, its Region and its
/// reply; one request every 100 ms between two times; optionally a key with the Region of its ARN
/// (or `alias/a=mrk-1` for an alias that has worked),
/// and a latency.
fn requests(lines: &str) -> Requests {
    let mut requests = Requests::default();
    for line in lines.split(';') {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [operation, region, reply, times, rest @ ..] = &words[..] else { panic!("{line}") };
        let latency = rest.iter().find_map(|it| it.strip_prefix('/'));
        let latency: u64 = latency.map_or(2, |it| it.parse().unwrap());
        let key = rest.iter().find(|it| !it.starts_with('/')).unwrap_or(&"mrk-1");
        let kind = kind(operation, region, reply, key);
        let (from, to) = times.split_once('-').unwrap_or((times, times));
        for began in (from.parse::<u64>().unwrap()..=to.parse().unwrap()).step_by(100) {
            let burst = Burst::of_one(began * 1_000, (began + latency) * 1_000);
            if kind.reply == Reply::Pending {
                requests.set_pending(vec![(kind.clone(), burst)]);
            } else {
                requests.add(kind.clone(), burst);
            }
        }
    }
    requests
}

fn kind(operation: &str, region: &str, reply: &str, key: &str) -> RequestKind {
    let (name, arn_region) = key.split_once('@').map_or((key, None), |(a, b)| (a, Some(b)));
    let (name, id) = name.split_once('=').unwrap_or((name, name));
    RequestKind {
        operation: operation.to_owned(),
        work: match operation {
            "DescribeKey" | "AssumeRole" => Work::Reads,
            "CreateAlias" => Work::Changes,
            "RotateKeyOnDemand" => Work::SharedChanges,
            _ => Work::Cryptography,
        },
        region: region.to_owned(),
        retry: match reply {
            "retried" => Retry::Certain,
            "same" => Retry::Possible,
            _ => Retry::No,
        },
        key: KeyUse {
            name: Some(id.to_owned()),
            alias: name.starts_with("alias/").then(|| name.to_owned()),
            arn_region: arn_region.map(str::to_owned),
        },
        reply: match reply {
            "ok" | "retried" | "same" => Reply::Success,
            "fail" => Reply::Failure,
            "throttled" => Reply::Throttled,
            "pending" => Reply::Pending,
            code => Reply::Refusal {
                code: format!("{code}Exception"),
                is_key_missing: code == "NotFound",
            },
        },
    }
}

/// Returns the worst operation, its RTO in tenths of a second, and the mistakes.
fn judge(lines: &str) -> (String, u64, Vec<Pattern>) {
    let requests = requests(lines);
    let analysis = Analysis::new(&requests, TIMES, &[4_000], None);
    let worst = analysis.rto().remove(0);
    let patterns = analysis.mistakes(2_000).iter().map(|it| it.pattern).collect();
    (worst.subject(), worst.ms / 100, patterns)
}

/// Returns the longest certain outage in seconds, and the longest possible one or slowdown.
fn bounds(lines: &str) -> (u64, u64) {
    let requests = requests(lines);
    let evidence = Analysis::new(&requests, TIMES, &[4_000], None).evidence();
    let certain = evidence.iter().flat_map(|it| &it.certain).map(Period::ms).max();
    let possible = evidence.iter().flat_map(|it| &it.possible).map(|(_, period)| period.ms());
    let slow = evidence.iter().flat_map(|it| &it.slowdowns).map(|it| it.period.ms());
    (certain.unwrap_or(0) / 1_000, possible.chain(slow).max().unwrap_or(0) / 1_000)
}

const MOVES: &str = "Encrypt us ok 0-3900; Encrypt us fail 4000; Encrypt eu ok 4010-19900";

#[test]
fn working_applications_have_no_outage() {
    for more in [
        "Decrypt us ok 0-3900; Decrypt eu ok 4050-19900",
        // It tries the lost Region first, every time.
        "Sign us ok 0-3900; Sign us fail 4000-15900; Sign eu retried 4010-15910; \
         Sign us ok 16000-19900",
        // Each Region has its own key.
        "Sign us ok 0-3900 a; Sign us fail 4000-15900 a; Sign eu retried 4010-19910 b",
        // Refusals that were normal before.
        "DescribeKey us NotFound 0-3900; DescribeKey us fail 4000; DescribeKey eu NotFound 4010",
        "Sign us ok 0-19900; Sign us NotFound 1000 a; Sign eu NotFound 5000-19900 b",
        // It only wants to be sure that the alias exists.
        "CreateAlias eu AlreadyExists 4100",
        // Calls at the start, and rare calls.
        "Decrypt us ok 100-1000; Sign us ok 3900; Sign eu ok 19000",
        // After each refusal of the stored ARN, it tries again without.
        "Decrypt us ok 0-3900; Decrypt eu NotFound 4000-19900 mrk-1@us; Decrypt eu retried 4010-19910",
        // One of many keys fails once, and isn't needed for a while.
        "Sign us ok 0-3900 a; Sign us ok 1000 b; Sign us fail 4000 b; Sign eu ok 4010-19900 a",
        // The end of the run cuts a request off.
        "Sign eu fail 19990 /50",
    ] {
        let (_, rto, mistakes) = judge(&format!("{MOVES}; {more}"));
        assert_eq!((rto, mistakes), (0, vec![]), "{more}");
    }
}

#[test]
fn an_operation_is_down_although_another_one_works() {
    for (decrypt, rto, pattern) in [
        ("us fail 4000 /8000; Decrypt eu ok 12010", 80, Pattern::LongTimeout),
        ("us ok 4000 /8000; Decrypt eu ok 4000-19900", 80, Pattern::LongTimeout),
        ("us pending 4000 /16100", 160, Pattern::LongTimeout),
        ("us fail 4000-15900; Decrypt us ok 16000-19900", 120, Pattern::LeftBehind),
        ("us throttled 4000-15900; Decrypt us ok 16000-19900", 120, Pattern::Throttled),
        ("us fail 4000-8900; Decrypt eu ok 9000-19900", 50, Pattern::LongRetries),
        ("us fail 4000; Decrypt eu ok 10000-19900", 60, Pattern::LongPause),
        ("us fail 4000-4200", 160, Pattern::GaveUp),
        ("us ok 16000-19900", 120, Pattern::Skipped),
        ("eu NotFound 4000-19900 mrk-1@us", 160, Pattern::ForeignArn),
        ("eu NotFound 4000-19900", 160, Pattern::MissingReplica),
        ("eu NotFound 4000-19900 1234", 160, Pattern::SingleRegionKey),
        ("eu NotFound 4000-19900 alias/a", 160, Pattern::MissingAlias),
        ("eu AccessDenied 4000-19900", 160, Pattern::MissingPermission),
        ("eu Disabled 4000-19900", 160, Pattern::UnusableReplica),
        ("eu IncorrectKey 4000-19900", 160, Pattern::WrongKey),
        ("eu InvalidCiphertext 4000-19900", 160, Pattern::ChangedContext),
        ("eu Validation 4000-19900", 160, Pattern::Refused),
        // New ciphertexts are readable, and older ones are not.
        ("eu NotFound 4000-19900 mrk-1@us; Decrypt eu ok 4050-19950", 160, Pattern::ForeignArn),
        // Older ciphertexts are seldom read.
        (
            "eu NotFound 4000 mrk-1@us; Decrypt eu NotFound 9000 mrk-1@us; Decrypt eu ok 4050-19950",
            50,
            Pattern::ForeignArn,
        ),
        // The same refusal was normal before, but so were successes.
        (
            "us InvalidCiphertext 1000; Decrypt eu InvalidCiphertext 4000-19900",
            160,
            Pattern::ChangedContext,
        ),
        (
            "us NotFound 1000 alias/x; Decrypt eu NotFound 4000-19900 alias/a",
            160,
            Pattern::MissingAlias,
        ),
        // The same code was normal before, but for another key.
        ("us NotFound 1000 a; Decrypt eu NotFound 4000-19900 mrk-1@us", 160, Pattern::ForeignArn),
    ] {
        let found = judge(&format!("{MOVES}; Decrypt us ok 0-3900; Decrypt {decrypt}"));
        assert_eq!(found, ("Decrypt".to_owned(), rto, vec![pattern]), "{decrypt}");
    }
}

#[test]
fn a_key_is_down_although_another_one_works() {
    let other = "Encrypt us ok 0-3900 b; Encrypt us fail 4000-15900 b; Encrypt us ok 16000 b";
    let expected = ("Encrypt with b".to_owned(), 120, vec![Pattern::LeftBehind]);
    assert_eq!(judge(&format!("{MOVES}; {other}")), expected);
}

#[test]
fn another_alias_of_one_key_does_not_replace_a_second_key() {
    let lines = "Sign us ok 0-3900 alias/us=a; Sign us fail 4000 alias/us; \
                 Sign eu ok 4010-19900 alias/eu=a; Sign us ok 0-3900 alias/b=b; \
                 Sign us fail 4000-15900 alias/b; Sign us ok 16000 alias/b=b";
    assert_eq!(judge(lines), ("Sign with b".to_owned(), 120, vec![Pattern::LeftBehind]));
}

#[test]
fn an_application_that_stops_working_is_down_without_an_error() {
    for (rest, rto) in [
        ("Sign us ok 16000-19900", 120),
        ("Sign us fail 4000; Sign eu ok 4010; Sign eu ok 10020-19900", 60),
        ("DescribeKey us fail 4000; DescribeKey eu ok 4010-19900", 160),
    ] {
        let found = judge(&format!("Sign us ok 0-3900; {rest}"));
        assert_eq!(found, ("Sign".to_owned(), rto, vec![Pattern::Skipped]), "{rest}");
    }
    let blocked = "Sign us ok 0-3900; Sign eu ok 12050-19900; \
                   Encrypt us ok 0-3900; Encrypt us fail 4000 /8000; Encrypt eu ok 12010-19900";
    assert_eq!(judge(blocked), ("Encrypt".to_owned(), 80, vec![Pattern::LongTimeout]));
}

#[test]
fn an_application_with_one_region_is_told_so() {
    for (operation, pattern) in [
        ("Encrypt", Pattern::OneRegion),
        ("AssumeRole", Pattern::StsInOneRegion),
        ("RotateKeyOnDemand", Pattern::NeedsPrimary),
    ] {
        let lines =
            "X us ok 0-3900; X us fail 4000-15900; X us ok 16000-19900".replace('X', operation);
        assert_eq!(judge(&lines), (operation.to_owned(), 120, vec![pattern]));
    }
}

#[test]
fn a_longer_outage_does_not_hide_one_at_the_end() {
    let requests = requests("Sign us fail 1000; Sign us ok 9000; Sign us fail 16000-19900");
    let rto = Analysis::new(&requests, TIMES, &[4_000], None).rto().remove(0);
    assert_eq!((rto.ms / 100, rto.has_ended, rto.down_at_end_ms), (80, true, 4_000));
}

#[test]
fn an_outage_is_certain_only_if_no_correct_application_sends_its_requests() {
    const STAYS: &str = "X us ok 0-3900; X us fail 4000-15900; X us ok 16000-19900";
    let stays = |operation| STAYS.replace('X', operation);
    for (lines, expected) in [
        (MOVES.to_owned(), (0, 0)),
        (stays("Encrypt"), (11, 12)),
        (stays("RotateKeyOnDemand"), (11, 12)),
        (format!("{}; DescribeKey eu ok 0-19900", stays("Sign")), (11, 12)),
        ("Sign us ok 0-3900; Sign us ok 4000 /8000; Sign us ok 12010-19900".to_owned(), (8, 8)),
        (format!("{MOVES}; Decrypt us ok 0-3900; Decrypt eu NotFound 4000-19900"), (15, 16)),
        (format!("{MOVES}; Sign us NotFound 0-19900 alias/typo"), (19, 20)),
        // A cache, a public key or a health check would look the same.
        (stays("GenerateDataKey"), (0, 12)),
        (stays("Decrypt"), (0, 12)),
        (stays("Verify"), (0, 12)),
        (stays("AssumeRole"), (0, 12)),
        (format!("{}; GenerateDataKey us ok 0", stays("Encrypt")), (0, 12)),
        (format!("{MOVES}; {}", stays("Sign")), (0, 12)),
        // So would asking two Regions at once.
        (format!("{}; Sign eu ok 10-19910", stays("Sign")), (0, 11)),
        ("Sign us pending 4000 /16000; Sign eu ok 10-19910".to_owned(), (0, 16)),
        // The application may not have needed it any more.
        ("Sign us ok 0-3900; Sign us fail 4000".to_owned(), (0, 16)),
        // One of two workers has died.
        (format!("{MOVES}; Encrypt us ok 50-3950"), (0, 13)),
    ] {
        assert_eq!(bounds(&lines), expected, "{lines}");
    }
}

#[test]
fn a_key_that_never_works_is_named_although_another_one_does() {
    let requests = requests(&format!("{MOVES}; Encrypt us NotFound 0-19900 alias/typo"));
    let evidence = Analysis::new(&requests, TIMES, &[4_000], None).evidence();
    assert_eq!(evidence[0].useless_keys, [("alias/typo".into(), "NotFoundException".into())]);
}

#[test]
fn the_next_job_with_the_same_data_is_no_retry() {
    for (successes, expected) in [
        ("same 4010-9910", 0),
        ("same 4060-9960", 60),
        ("same 4010-6910; Sign eu same 7060-9960", 60),
        ("retried 4060-9960", 0),
    ] {
        let requests =
            requests(&format!("Sign us ok 0-3900; Sign us fail 4000-9900; Sign eu {successes}"));
        let evidence = Analysis::new(&requests, TIMES, &[4_000], None).evidence();
        assert_eq!(evidence[0].possible_losses.len(), expected, "{successes}");
    }
}

#[test]
fn one_lost_job_at_the_failover_and_one_at_a_restart_are_no_outage() {
    assert_eq!(bounds(&format!("{MOVES}; Encrypt us fail 18000")), (0, 0));
}

#[test]
fn a_slow_rhythm_is_no_silence() {
    for (lines, expected) in
        [("Sign us ok 0; Sign eu ok 9000", None), ("Sign us ok 0-900", Some(902))]
    {
        let requests = requests(lines);
        assert_eq!(Analysis::new(&requests, TIMES, &[], None).silent_since(20_000), expected);
    }
}

#[test]
fn very_many_keys_do_not_make_very_many_kinds() {
    let mut requests = Requests::default();
    for number in 0..2 * KINDS_MAX {
        requests.add(kind("Encrypt", "us", "ok", &number.to_string()), Burst::of_one(0, 1));
    }
    let kinds: BTreeSet<_> = requests.in_order().iter().map(|seen| seen.kind).collect();
    assert_eq!((kinds.len(), requests.in_order().len()), (KINDS_MAX + 1, 2 * KINDS_MAX));
}
