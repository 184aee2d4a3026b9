//! Checks of settings that are well-formed, but that no node can run with.

use meridian_deployment::addresses::is_host_and_port;
use meridian_identity::credentials::is_service_principal;
use meridian_server::GatewayAddress;
use serde_json::Value;

use super::{MemberSection, NodeConfig, PeerSection, RaftSection};

impl NodeConfig {
    /// Returns all invalid or contradictory settings, in the order of the file.
    pub(super) fn mistakes(&self) -> Vec<String> {
        let mut mistakes = Vec::new();
        let mut check = |is_right: bool, mistake: String| {
            if !is_right {
                mistakes.push(format!("- {mistake}"));
            }
        };
        check(self.node.id > 0, "node.id: must be 1 or more".to_owned());
        self.check_members(&mut check);
        self.check_failover(&mut check);
        self.check_numbers(&mut check);
        for fingerprint in &self.attestation.root_fingerprints {
            let is_one = crate::attestation::fingerprint(fingerprint).is_some();
            check(
                is_one,
                format!(
                    "attestation.root_fingerprints: {fingerprint} is not a SHA-256 hash (64 \
                     hexadecimal digits)"
                ),
            );
        }
        for mistake in
            self.api.trusted_gateways.iter().filter_map(|it| it.parse::<GatewayAddress>().err())
        {
            check(false, format!("api.trusted_gateways: {mistake}"));
        }
        self.audit.check(&mut check);
        self.backup.check(&self.peer_regions, &mut check);
        self.check_notifications(&mut check);
        self.check_console(&mut check);
        self.check_endpoints(&mut check);
        super::openid::check_all(&self.openid_issuers, &mut check);
        for credential in &self.credentials {
            let one = credential.secret_access_key.is_some()
                != credential.secret_access_key_file.is_some();
            let id = &credential.access_key_id;
            check(
                one,
                format!(
                    "credentials {id}: set exactly one of secret_access_key and \
                     secret_access_key_file"
                ),
            );
            let is_one_principal = credential.user.is_none() || credential.service.is_none();
            check(
                is_one_principal,
                format!("credentials {id}: set either user or service, not both"),
            );
            let is_service = credential.service.as_deref().is_none_or(is_service_principal);
            check(
                is_service,
                format!("credentials {id}: service must be a name such as s3.amazonaws.com"),
            );
            let is_about_service =
                credential.acts_for_accounts.is_none() || credential.service.is_some();
            check(
                is_about_service,
                format!("credentials {id}: acts_for_accounts is for services only"),
            );
        }
        mistakes
    }

    /// Returns a mistake for each variable that names a setting with one underscore instead of two.
    pub(super) fn misspelled_variables(&self) -> Vec<String> {
        let Ok(Value::Object(sections)) = serde_json::to_value(self) else { return Vec::new() };
        let paths = sections.iter().flat_map(|(section, settings)| {
            settings
                .as_object()
                .into_iter()
                .flatten()
                .map(move |(name, _)| format!("{section}.{name}"))
        });
        let mistake = |path: String| {
            let right = super::reading::variable(&path);
            let wrong = right.replace("__", "_");
            std::env::var_os(&wrong)
                .map(|_| format!("- the environment variable {wrong} must be {right}"))
        };
        // `MERIDIAN_ADMIN_SOCKET` is for the commands of operators.
        paths.filter(|path| path != "admin.socket").filter_map(mistake).collect()
    }

    fn check_numbers(&self, check: &mut impl FnMut(bool, String)) {
        let both = self.api.tls_certificate.is_some() == self.api.tls_key.is_some();
        check(both, "api.tls_certificate and api.tls_key: set both or neither".to_owned());
        self.raft.check(check);
        check(
            self.consistency.max_staleness_ms > 0,
            "consistency.max_staleness_ms: must be 1 or more".to_owned(),
        );
        let is_month = self.consistency.deletion_grace_hours <= 720;
        check(is_month, "consistency.deletion_grace_hours: must be 720 or less".to_owned());
        let limits = &self.limits;
        check(limits.connections_max > 0, "limits.connections_max: must be 1 or more".to_owned());
        let is_some = limits.connections_per_address_max != Some(0);
        check(is_some, "limits.connections_per_address_max: must be 1 or more".to_owned());
        let text = format!(
            "limits.body_bytes_max: must be {BODY_BYTES_MIN} or more, so that policies and \
             ciphertexts fit"
        );
        check(limits.body_bytes_max >= BODY_BYTES_MIN, text);
        check(
            limits.request_timeout_ms > 0,
            "limits.request_timeout_ms: must be 1 or more".to_owned(),
        );
        let text = format!(
            "limits.rsa_keys_ahead: must be {RSA_KEYS_AHEAD_MAX} or less, because the keys use \
             locked memory"
        );
        check(limits.rsa_keys_ahead <= RSA_KEYS_AHEAD_MAX, text);
    }

    fn check_endpoints(&self, check: &mut impl FnMut(bool, String)) {
        let named = |text: &str, prefix: &str| {
            let rest = text.strip_prefix(prefix).unwrap_or_default();
            (1..=ENDPOINT_ID_LENGTH_MAX).contains(&rest.len())
                && rest.bytes().all(|byte| byte.is_ascii_alphanumeric())
        };
        for endpoint in &self.vpc_endpoints {
            let id = &endpoint.vpc_endpoint_id;
            check(
                named(id, "vpce-"),
                format!("vpc_endpoints: {id:?} must be vpce- followed by letters or digits"),
            );
            let is_network = endpoint.vpc_id.as_deref().is_none_or(|vpc| named(vpc, "vpc-"));
            check(
                is_network,
                format!("vpc_endpoints {id}: vpc_id must be vpc- followed by letters or digits"),
            );
            check(
                endpoint.listen != self.api.listen,
                format!("vpc_endpoints {id}: listen must differ from [api] listen"),
            );
        }
        let mut ids: Vec<&str> =
            self.vpc_endpoints.iter().map(|endpoint| endpoint.vpc_endpoint_id.as_str()).collect();
        ids.sort_unstable();
        check(
            ids.windows(2).all(|pair| pair[0] != pair[1]),
            "vpc_endpoints: an id occurs twice".to_owned(),
        );
        let most = format!("vpc_endpoints: at most {ENDPOINTS_MAX} are allowed");
        check(ids.len() <= ENDPOINTS_MAX, most);
    }

    fn check_members(&self, check: &mut impl FnMut(bool, String)) {
        check_own_members(self.node.id, &self.peer, &self.members, check);
        for peer in &self.peer_regions {
            let region = &peer.region;
            check(
                region != &self.node.region,
                format!("peer_regions: {region} is the node's own Region"),
            );
            check(!peer.members.is_empty(), format!("peer_regions: {region} has no members"));
            check_distinct(&peer.members, &format!("peer_regions {region}"), check);
        }
        let mut regions: Vec<_> = self.peer_regions.iter().map(|peer| &peer.region).collect();
        regions.sort_unstable();
        check(
            regions.windows(2).all(|pair| pair[0] != pair[1]),
            "peer_regions: a Region occurs twice".to_owned(),
        );
        self.check_home(check);
        self.check_cluster_id(check);
        let is_at_home = self.administrator.is_none() || self.identity_home() == self.node.region;
        check(
            is_at_home,
            "administrator: is allowed only on nodes in node.identity_home_region".to_owned(),
        );
    }

    fn check_cluster_id(&self, check: &mut impl FnMut(bool, String)) {
        let is_name = |id: &String| {
            (1..=64).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_graphic())
        };
        let text = "tls.cluster_id: must have 1 to 64 printable ASCII characters".to_owned();
        check(self.tls.cluster_id.as_ref().is_none_or(is_name), text);
    }

    fn check_home(&self, check: &mut impl FnMut(bool, String)) {
        let place = "node.identity_home_region";
        if let Some(home) = &self.node.identity_home_region {
            let is_known = *home == self.node.region
                || self.peer_regions.iter().any(|peer| peer.region == *home);
            check(is_known, format!("{place}: {home} is not a Region of this cluster"));
        } else {
            let text = format!(
                "{place}: is required in a cluster with several Regions, and must be the same on \
                 every node"
            );
            check(self.peer_regions.is_empty(), text);
        }
    }
}

impl RaftSection {
    pub(super) fn check(&self, check: &mut impl FnMut(bool, String)) {
        let Self { heartbeat_ms, election_timeout_ms_min, election_timeout_ms_max } = *self;
        let in_order = heartbeat_ms > 0
            && heartbeat_ms.saturating_mul(3) <= election_timeout_ms_min
            && election_timeout_ms_min < election_timeout_ms_max;
        let rule = "the settings must satisfy 3 x heartbeat_ms <= election_timeout_ms_min < \
                    election_timeout_ms_max";
        let values =
            format!("{heartbeat_ms}, {election_timeout_ms_min} and {election_timeout_ms_max}");
        check(in_order, format!("raft: {rule}; they are {values}"));
    }
}

pub(super) fn check_own_members(
    id: u64,
    peer: &PeerSection,
    members: &[MemberSection],
    check: &mut impl FnMut(bool, String),
) {
    let own = members.iter().find(|member| member.id == id);
    check(own.is_some(), format!("members: node {id} itself is missing"));
    if let Some(own) = own {
        let text = format!(
            "peer.advertise: must match the address of node {id} in members, which is {}",
            own.address
        );
        check(own.address == peer.advertise, text);
    }
    check_distinct(members, "members", check);
}

pub(super) fn check_distinct(
    members: &[MemberSection],
    place: &str,
    check: &mut impl FnMut(bool, String),
) {
    let mut ids: Vec<u64> = members.iter().map(|member| member.id).collect();
    ids.sort_unstable();
    check(ids.windows(2).all(|pair| pair[0] != pair[1]), format!("{place}: an id occurs twice"));
    let mut addresses: Vec<&str> = members.iter().map(|member| member.address.as_str()).collect();
    addresses.sort_unstable();
    check(
        addresses.windows(2).all(|pair| pair[0] != pair[1]),
        format!("{place}: an address occurs twice"),
    );
    for MemberSection { id, address } in members {
        check(
            is_host_and_port(address),
            format!("{place}: the address {address:?} of node {id} must be HOST:PORT"),
        );
    }
}

/// The largest request that AWS documents, with its encoding: a key policy of 32 KiB, escaped.
const BODY_BYTES_MIN: usize = 128 << 10;
/// Limit for private endpoints: each one has its own listener and tasks.
const ENDPOINTS_MAX: usize = 64;
/// Length after the prefix `vpce-` or `vpc-`. Ids of AWS have 17 hexadecimal digits.
const ENDPOINT_ID_LENGTH_MAX: usize = 64;
/// Limit for each of three sizes of at most 2.4 KiB: half a mebibyte of locked memory.
const RSA_KEYS_AHEAD_MAX: usize = 64;
