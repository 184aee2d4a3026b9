//! Context of a request: its caller and its connection, but not its content.

use std::net::IpAddr;
use std::sync::Arc;

use meridian_model::GrantId;

use crate::{Caller, SignedRequest, VpcEndpoint};

/// Context of one authenticated request, from the server that received it to the audit record.
#[derive(Clone, Debug)]
pub struct CallContext {
    /// ID of the request. The client receives it as well.
    pub request_id: String,
    /// The caller whose signature was verified.
    pub caller: Arc<Caller>,
    /// Address that the connection comes from.
    pub source_ip: IpAddr,
    /// The `User-Agent` header.
    pub user_agent: Option<String>,
    /// The `Referer` header.
    pub referer: Option<String>,
    /// The `Host` header, or the authority of the URI if there is none, as in HTTP/2.
    pub host_header: Option<String>,
    /// True if the client uses TLS.
    pub is_secure: bool,
    /// TLS parameters of the connection. Only the node that received the request knows them.
    pub tls: Option<TlsSession>,
    /// The VPC endpoint that received the request, if it was one.
    pub endpoint: Option<VpcEndpoint>,
    /// The request as it was signed, if it may change something. The leader and other Regions
    /// verify it again.
    pub signed: Option<Arc<SignedRequest>>,
    /// The grants that count only if the request has their tokens, because of an injected fault.
    pub late_grants: Vec<GrantId>,
}

/// TLS parameters of one connection, in the form of audit records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TlsSession {
    /// `TLSv1.2` or `TLSv1.3`.
    pub version: &'static str,
    /// The cipher suite by its IANA name.
    pub cipher_suite: &'static str,
    /// The key exchange group by its IANA name.
    pub key_exchange: Option<&'static str>,
}
