//! Condition keys of all AWS services: the caller, the connection, the time, and the service that
//! calls on behalf of another principal.
//!
//! AWS IAM User Guide, "AWS global condition context keys".

use std::borrow::Cow;
use std::collections::BTreeMap;

use meridian_identity::{CallContext, Caller, CallerKind, ServiceCall, Session, VpcEndpoint};
use meridian_model::{AccountId, Region, Timestamp};
use meridian_policy::{ContextKey, ContextValue};
use meridian_state::RegionState;

use crate::authorization::conditions::{boolean, many_or_one, matching, one, some_of, text};

/// The account of an endpoint whose settings name none.
const DEFAULT_OWNER: &str = "000000000000";

/// Input of the global condition keys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Global<'a> {
    pub(crate) context: &'a CallContext,
    pub(crate) state: &'a RegionState,
    pub(crate) now: Timestamp,
    /// Tags of the user, or of the role of a session. Tags of the session itself take precedence.
    pub(crate) tags: Option<&'a BTreeMap<String, String>>,
}

impl<'a> Global<'a> {
    /// Returns the value of a key that is the same for all services.
    pub(crate) fn value(&self, key: &ContextKey) -> Option<ContextValue<'a>> {
        match (key.name().strip_prefix("aws:"), key.attribute()) {
            (Some(name), None) => self.plain(name),
            (Some(name), Some(attribute)) => self.attribute(name, attribute),
            (None, _) => self.claim(key),
        }
    }

    /// Returns a fact about the account of the principal, the resource, the source or the endpoint.
    /// `fact` is the end of the key's name, such as `orgid` for `aws:PrincipalOrgID`.
    pub(crate) fn of_account(&self, account: AccountId, fact: &str) -> Option<ContextValue<'a>> {
        let path = || self.state.identities().organization_of(account);
        match fact {
            "account" => Some(text(account.to_string())),
            "orgid" => Some(one(path()?.organization())),
            "orgpaths" => some_of(std::iter::once(path()?.as_str())),
            _ => None,
        }
    }

    /// The value of `<provider>:<claim>` in the session of a web identity.
    fn claim(&self, key: &ContextKey) -> Option<ContextValue<'a>> {
        let session = self.caller().session.as_ref()?;
        let (_, url) = session.federated_provider.as_ref()?.split_once(":oidc-provider/")?;
        let (provider, claim) = key.as_str().rsplit_once(':')?;
        let values = session.claims.get(&claim.to_ascii_lowercase())?;
        many_or_one(values.iter().map(String::as_str))
            .filter(|_| provider.eq_ignore_ascii_case(url))
    }

    /// The value of `aws:<name>`.
    fn plain(&self, name: &str) -> Option<ContextValue<'a>> {
        match name {
            "currenttime" => Some(text(meridian_system::time_text::iso_seconds(self.now))),
            "epochtime" => Some(text((self.now.as_millis() / 1000).to_string())),
            "requestedregion" => Some(one(self.state.region().as_str())),
            _ => self
                .of_connection(name)
                .or_else(|| self.of_principal(name))
                .or_else(|| self.of_service(name)),
        }
    }

    /// The value of `aws:<name>/<attribute>`.
    fn attribute(&self, name: &str, attribute: &str) -> Option<ContextValue<'a>> {
        if name != "principaltag" {
            return None;
        }
        let session = self.caller().session.as_ref().map(|session| &session.tags);
        let tag = |tags: &'a BTreeMap<String, String>| {
            matching(tags.iter().map(|(name, value)| (name.as_str(), value.as_str())), attribute)
                .next()
        };
        session.and_then(tag).or_else(|| self.tags.and_then(tag)).map(one)
    }

    /// Keys of the connection. `aws:SourceIp` is absent for a VPC endpoint, because private
    /// addresses mean nothing to a policy.
    fn of_connection(&self, name: &str) -> Option<ContextValue<'a>> {
        let context = self.context;
        let endpoint = context.endpoint.as_ref();
        match name {
            "securetransport" => Some(boolean(context.is_secure)),
            "useragent" => context.user_agent.as_deref().map(one),
            "referer" => context.referer.as_deref().map(one),
            "sourceip" if endpoint.is_none() => Some(text(context.source_ip.to_string())),
            "vpcsourceip" if endpoint.is_some() => Some(text(context.source_ip.to_string())),
            "sourcevpce" => endpoint.map(|endpoint| one(endpoint.id())),
            "sourcevpc" => endpoint.and_then(|endpoint| endpoint.vpc_id()).map(one),
            "sourcevpcarn" => self.vpc_arn(endpoint?).map(text),
            _ => self.of_account(owner(endpoint?), name.strip_prefix("vpce")?),
        }
    }

    fn vpc_arn(&self, endpoint: &VpcEndpoint) -> Option<String> {
        let partition = self.state.region().aws_partition();
        let vpc = endpoint.vpc_id()?;
        Some(format!("arn:{partition}:ec2:{}:{}:vpc/{vpc}", self.state.region(), owner(endpoint)))
    }

    fn of_principal(&self, name: &str) -> Option<ContextValue<'a>> {
        let caller = self.caller();
        match name {
            "principalarn" => self.principal_arn().map(one),
            "principalaccount" | "principalorgid" | "principalorgpaths" => {
                self.principal_arn()?;
                self.of_account(caller.account, name.strip_prefix("principal")?)
            }
            "principaltype" => self.principal_type().map(one),
            "principalisawsservice" => Some(boolean(!self.is_of_account())),
            "principalservicename" => self.service_name().map(one),
            "principalservicenameslist" => some_of(service_names(self.service_name()?)),
            "userid" => Some(one(&caller.principal_id)),
            "username" => caller.user_name().map(one),
            _ => self.of_session(caller.session.as_ref()?, name),
        }
    }

    /// Keys of a session. Only temporary credentials have an MFA status.
    fn of_session(&self, session: &'a Session, name: &str) -> Option<ContextValue<'a>> {
        let age = |mfa: Timestamp| text(self.now.since(mfa).as_secs().to_string());
        match name {
            "tokenissuetime" => {
                Some(text(meridian_system::time_text::iso_seconds(session.issued_at)))
            }
            "multifactorauthpresent" => Some(boolean(session.mfa_at.is_some())),
            "multifactorauthage" => session.mfa_at.map(age),
            "sourceidentity" => session.source_identity.as_deref().map(one),
            "federatedprovider" => session.federated_provider.as_deref().map(one),
            _ => None,
        }
    }

    /// Keys of calls by AWS services. `aws:SourceArn` and `aws:SourceAccount` exist only if a
    /// service calls for itself, `aws:CalledVia` only if it calls on behalf of the caller.
    fn of_service(&self, name: &str) -> Option<ContextValue<'a>> {
        match name {
            "viaawsservice" => Some(boolean(self.called_via().next().is_some())),
            "viaawsmcpservice" => Some(boolean(false)),
            "calledvia" => some_of(self.called_via()),
            "calledviafirst" => self.called_via().next().map(one),
            "calledvialast" => self.called_via().last().map(one),
            "sourcearn" => source_arn(self.caller()).map(one),
            _ => {
                let source = own_call(self.caller())?.source_account?;
                self.of_account(source, name.strip_prefix("source")?)
            }
        }
    }

    /// The service that calls on behalf of the caller, by its name in this Region.
    pub(crate) fn via_service(&self) -> Option<Cow<'a, str>> {
        let name = self.service_for_caller()?;
        Some(match name.strip_suffix(SERVICE_SUFFIX) {
            Some(service) if !service.contains('.') => {
                Cow::Owned(format!("{service}.{}{SERVICE_SUFFIX}", self.state.region()))
            }
            _ => Cow::Borrowed(name),
        })
    }

    /// The services through which the request came, in the order of the calls.
    fn called_via(&self) -> impl Iterator<Item = &'a str> {
        let earlier = self.caller().service_call.iter().flat_map(|call| &call.earlier_services);
        // A service role makes requests of its own (IAM User Guide, "aws:CalledVia").
        let last = self.service_for_caller().filter(|_| !self.caller().is_service_role_of_stack());
        earlier.map(String::as_str).chain(last)
    }

    /// The service that calls on behalf of the caller, if one does.
    fn service_for_caller(&self) -> Option<&'a str> {
        self.caller().invoked_by().filter(|_| self.is_of_account())
    }

    /// The caller of the request.
    pub(crate) fn caller(&self) -> &'a Caller {
        &self.context.caller
    }

    fn is_of_account(&self) -> bool {
        self.service_name().is_none()
    }

    fn service_name(&self) -> Option<&'a str> {
        match &self.caller().kind {
            CallerKind::Service { name } => Some(name),
            _ => None,
        }
    }

    /// The ARN of the principal. For a session, that is the ARN of its role.
    pub(crate) fn principal_arn(&self) -> Option<&'a str> {
        match &self.caller().kind {
            CallerKind::AssumedRole { role_arn, .. } => Some(role_arn),
            CallerKind::Root | CallerKind::IamUser { .. } | CallerKind::FederatedUser { .. } => {
                Some(&self.caller().arn)
            }
            CallerKind::Service { .. } | CallerKind::WebIdentity(_) => None,
        }
    }

    fn principal_type(&self) -> Option<&'static str> {
        match self.caller().kind {
            CallerKind::Root => Some("Account"),
            CallerKind::IamUser { .. } => Some("User"),
            CallerKind::AssumedRole { .. } => Some("AssumedRole"),
            CallerKind::FederatedUser { .. } => Some("FederatedUser"),
            CallerKind::Service { .. } | CallerKind::WebIdentity(_) => None,
        }
    }
}

fn owner(endpoint: &VpcEndpoint) -> AccountId {
    endpoint.account().unwrap_or_else(|| DEFAULT_OWNER.parse().expect("twelve digits"))
}

/// The names of the service `name`: its own one and, if that is the name in one Region, such as
/// `dynamodb.us-west-2.amazonaws.com`, the name in all Regions.
fn service_names(name: &str) -> impl Iterator<Item = Cow<'_, str>> {
    let mut labels = name.splitn(3, '.');
    let everywhere = match (labels.next(), labels.next(), labels.next()) {
        (Some(service), Some(region), Some(rest)) if region.parse::<Region>().is_ok() => {
            Some(Cow::Owned(format!("{service}.{rest}")))
        }
        _ => None,
    };
    std::iter::once(Cow::Borrowed(name)).chain(everywhere)
}

/// The resource for which a service calls, if it calls for itself.
pub(crate) fn source_arn(caller: &Caller) -> Option<&str> {
    own_call(caller)?.source_arn.as_deref()
}

/// The data that a service sent about a call that it makes for itself.
fn own_call(caller: &Caller) -> Option<&ServiceCall> {
    caller.service_call.as_ref().filter(|_| matches!(caller.kind, CallerKind::Service { .. }))
}

/// Suffix of service names in all partitions (AWS KMS Developer Guide, "kms:ViaService").
const SERVICE_SUFFIX: &str = ".amazonaws.com";
