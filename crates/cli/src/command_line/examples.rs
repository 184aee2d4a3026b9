//! The examples of the help pages. Tests check that every command has one, and that all are valid.

/// Examples of the first help page.
const FIRST_PAGE: [&str; 3] = [
    "dev",
    "status --json",
    "member list --connect node-1.us-east-1:7650 --operator deployment/admin",
];

/// The command of each example, and its arguments.
const EXAMPLES: &[(&str, &str)] = &[
    ("dev", ""),
    ("dev", "--ephemeral --regions us-east-1,eu-west-1 --nodes-per-region 1"),
    ("dev", "--seed-file config/seed.toml"),
    ("node", "--config /etc/meridian/meridian.toml"),
    ("node unseal", "--passphrase-file passphrase.txt"),
    ("node unseal", "--share"),
    ("node seal", ""),
    ("node reload", ""),
    ("node restore", "us-east-1.backup --config meridian.toml --recovery-key recovery.key"),
    ("node recover", "--config meridian.toml"),
    ("node recover", "--config /etc/meridian/meridian.toml --restart"),
    ("node reset", "--config meridian.toml"),
    ("witness", "--config /etc/meridian/witness.toml"),
    ("failover enable", "--region us-east-1 --standby us-west-2 --witness eu-west-1"),
    ("failover disable", "--region us-east-1"),
    ("failover fail-back", "--to us-east-1"),
    ("region admit", ""),
    ("region fail-back", "--to us-east-1"),
    ("region move-identities", "--to eu-west-1"),
    ("region acknowledge", ""),
    ("region resume", ""),
    ("region end-sessions", ""),
    ("approval withdraw", "promote"),
    ("policy reset", "1234abcd-12ab-34cd-56ef-1234567890ab"),
    ("backup set-recovery-key", "recovery.pub"),
    ("key-store set-pin", "cks-1234567890abcdef0 --pin-file pin.txt"),
    (
        "xks-proxy",
        "--tls-certificate proxy.pem --tls-key proxy.key --credential proxy.json \
         --endpoint http://127.0.0.1:7600 --region us-east-1",
    ),
    (
        "kms-plugin",
        "--key-id alias/secrets --listen unix:///run/meridian/kms.sock \
         --endpoint http://127.0.0.1:7600 --region us-east-1",
    ),
    ("hsm-agent", "tokens /usr/lib/softhsm/libsofthsm2.so"),
    ("status", ""),
    ("status", "--key-id mrk-0123456789abcdef0123456789abcdef"),
    ("health", ""),
    ("health", "--url https://node-1.us-east-1:7600/readyz --ca api-ca.pem"),
    ("audit search", "--key alias/orders --since 30d --summary"),
    ("audit search", "--principal alice --error --since 1h --json"),
    ("account list", ""),
    ("account create", "444455556666"),
    ("account join-organization", "444455556666 o-a1b2c3d4e5"),
    ("account leave-organization", "444455556666"),
    ("account attach-policy", "444455556666 keep-keys keep-keys.json"),
    ("account detach-policy", "444455556666 keep-keys"),
    ("quota list", ""),
    ("quota set", "L-6E3AF000 2000 --account 111122223333"),
    ("quota reset", "CreateKey --account 111122223333"),
    ("quota approve", "5f0c2a7e9b1d4c3a8e6f7d2b4a9c1e03"),
    ("quota deny", "5f0c2a7e9b1d4c3a8e6f7d2b4a9c1e03"),
    ("audit verify", "--audit-trail /var/lib/meridian/audit"),
    (
        "policy simulate",
        "--principal arn:aws:iam::000000000000:user/app --action kms:Decrypt \
         --key-id alias/payments --region us-east-1",
    ),
    ("policy check", "--region us-east-1"),
    ("config check", "/etc/meridian/meridian.toml"),
    ("config show", "/etc/meridian/meridian.toml"),
    ("config schema", ""),
    ("config vpc-endpoints", ""),
    ("member list", ""),
    ("member add", "4 --address node-4.us-east-1:7700 --directory deployment"),
    ("member remove", "3 --directory deployment"),
    ("member replace", "3 4 --address node-4.us-east-1:7700 --directory deployment"),
    ("member transfer-leader", "--region us-east-1 --to 2"),
    ("region promote", "--region eu-west-1 --from us-east-1 --identities --dry-run"),
    ("region promote", "--region eu-west-1 --from us-east-1 --identities"),
    ("region lost-changes", "--region us-east-1"),
    ("region set-aside", "--put-back 3f9c2a7be1d04c58 --dismiss all"),
    ("region admit", "us-east-1 --ticket TICKET --region eu-west-1"),
    ("region remove", "us-east-1 --region eu-west-1 --dry-run"),
    ("region renew-session-keys", "--region us-east-1"),
    ("region stop", "--region us-east-1"),
    ("region start", "--region us-east-1"),
    ("approval sign", "set-quorum:1 --operator deployment/admin"),
    ("approval set-quorum", "2"),
    ("approval protect-key", "01234567-89ab-cdef-0123-456789abcdef"),
    ("approval unprotect-key", "01234567-89ab-cdef-0123-456789abcdef"),
    ("approval allow-unsigned-promotions", ""),
    ("backup create", "us-east-1.backup"),
    ("backup list", "--config /etc/meridian/meridian.toml"),
    ("backup fetch", "newest.backup --config /etc/meridian/meridian.toml"),
    ("backup inspect", "us-east-1.backup"),
    ("backup verify", "us-east-1.backup --recovery-key recovery.key --root-key root.key"),
    ("backup drill", "--config meridian.toml --recovery-key recovery.key --max-age 2h"),
    (
        "backup export-key",
        "us-east-1.backup --config meridian.toml --recovery-key recovery.key \
         --key-id 01234567-89ab-cdef-0123-456789abcdef --public-key receiver.pem \
         --approval approval.json --audit-trail exports --out wrapped.json",
    ),
    ("backup create-recovery-key", "recovery.key"),
    (
        "deployment init",
        "--directory deployment --regions us-east-1,eu-west-1 --passphrase-file passphrase",
    ),
    ("deployment seal", "--directory deployment --passphrase-file passphrase"),
    ("deployment renew-certificates", "--directory deployment"),
    ("deployment add-operator", "second --directory deployment --out second-operator"),
    ("deployment slot list", "--directory deployment --region us-east-1"),
    (
        "deployment slot add passphrase",
        "--new-passphrase-file passphrase.txt --directory deployment --region us-east-1",
    ),
    (
        "deployment slot add shamir",
        "--threshold 3 --shares 5 --out shares --directory deployment --region us-east-1",
    ),
    (
        "deployment slot add pkcs11",
        "--module /usr/lib/softhsm/libsofthsm2.so --token meridian --pin-file /etc/meridian/pin \
         --directory deployment --region us-east-1",
    ),
    (
        "deployment slot add kms",
        "--endpoint https://kms.example.com \
         --key-id arn:aws:kms:eu-west-1:111122223333:key/01234567-89ab-cdef-0123-456789abcdef \
         --credentials-file /etc/meridian/seal-credentials --directory deployment \
         --region us-east-1",
    ),
    ("deployment slot add file", "--directory deployment --region us-east-1"),
    (
        "deployment slot remove",
        "file --passphrase-file passphrase.txt --directory deployment --region us-east-1",
    ),
    (
        "kubernetes with-secrets",
        "--directory /tmp/deployment -- deployment renew-certificates --directory /tmp/deployment",
    ),
    ("kubernetes unpack", "--secret /secret --pod meridian-us-east-1-2 --directory /etc/meridian"),
    ("console", ""),
    ("console", "--connect node-1.us-east-1:7650 --operator deployment/admin"),
    ("completions", "bash"),
    ("man-pages", "man1"),
    (
        "gateway",
        "--nodes us-east-1=http://10.0.1.1:7600,http://10.0.1.2:7600 \
         --nodes eu-west-1=http://10.0.2.1:7600,http://10.0.2.2:7600",
    ),
    ("chaos run", "aws-outage -- python app.py"),
    ("chaos run", "region-lost --probe http://127.0.0.1:8080/job --check ./read-all -- ./app"),
    ("chaos run", "my-scenario.toml --endpoint http://127.0.0.1:7600"),
    ("chaos list", ""),
    ("chaos show", "region-lost"),
    ("fault add", "stop --target us-east-1/leader --for 30s"),
    ("fault add", "delay --between us-east-1 eu-west-1 --time 40ms --for 10m"),
    ("fault add", "throttle --region us-east-1 --operations Decrypt --share 20%"),
    ("fault list", ""),
    ("fault clear", ""),
    ("bench replication", "--key-count 10 --report lag.html"),
    ("bench replication", "--delay 1ms,50ms --cases keys --out report.json"),
    ("bench replication", "--rate 200 --duration 1m --threshold p99=65ms --baseline report.json"),
    ("bench throughput", "--operations Encrypt,Decrypt --concurrency 8"),
    ("conformance", "--endpoint http://127.0.0.1:7600 --region us-east-1"),
    ("clock advance", "7d"),
];

/// Returns the examples of a command, without the name of the program. A group of commands has the
/// first example in it.
pub(super) fn of(path: &str) -> Vec<String> {
    if path.is_empty() {
        return FIRST_PAGE.map(str::to_owned).to_vec();
    }
    let line = |(command, arguments): &(&str, &str)| {
        format!("{command} {arguments}").trim_end().to_owned()
    };
    let own: Vec<String> = EXAMPLES.iter().filter(|it| it.0 == path).map(line).collect();
    if !own.is_empty() {
        return own;
    }
    let group = format!("{path} ");
    EXAMPLES.iter().find(|it| it.0.starts_with(&group)).map(line).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command_line::{parse, paths, tree, words};

    #[test]
    fn every_command_has_valid_examples() {
        for path in paths(&tree()).iter().map(String::as_str).chain([""]) {
            let examples = of(path);
            assert!(!examples.is_empty(), "`{path}` has no example");
            for line in examples {
                parse(words(&line)).unwrap_or_else(|error| panic!("{line}: {error}"));
            }
        }
    }

    #[test]
    fn every_example_belongs_to_a_command() {
        let paths = paths(&tree());
        for (command, _) in EXAMPLES {
            assert!(paths.iter().any(|path| path == command), "there is no command {command}");
        }
    }
}
