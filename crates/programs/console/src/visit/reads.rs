//! The reads of a page. They share one deadline, so independent ones must run together.

use std::any::Any;

use meridian_api_types::console::{CheckPermissions, Permission, Request as ConsoleRequest};
use meridian_model::{KmsRequest, Operation, Region, Response, Timestamp};
use serde_json::Value;

use crate::client::{Call, Failure, need};
use crate::visit::{Known, Visit};

/// The most pages of one list.
const PAGES_MAX: usize = 20;

/// The permissions that the caller lacks, of those that a page has asked about.
#[derive(Clone, Debug, Default)]
pub(crate) struct Permissions(Vec<Permission>);

impl Permissions {
    /// Returns the sentence "You need …" if the caller lacks a permission.
    pub(crate) fn missing(&self, action: &str) -> Option<String> {
        self.0.iter().find(|it| it.action == action).map(|it| need(action, &it.resource))
    }
}

/// The items of a list.
#[derive(Clone, Debug, Default)]
pub(crate) struct Items {
    pub(crate) items: Vec<Value>,
    /// True if the list has more items than were read.
    pub(crate) is_partial: bool,
}

impl Visit {
    /// Waits for `work` until the deadline of the page. `who` names the one that is silent then.
    pub(crate) async fn in_time<T>(
        &self,
        who: impl std::fmt::Display,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let result = tokio::time::timeout_at(self.deadline, work).await;
        result.unwrap_or_else(|_| Err(Failure::silent(who)))
    }

    /// Returns the members of the response to a call.
    pub(crate) async fn read(&self, call: Call) -> Result<Value, Failure> {
        self.in_time(self.client.region_of(&call), Box::pin(self.client.send(&call))).await
    }

    /// Reads the list `member` from all pages. `call` gets the marker of the next page.
    pub(crate) async fn read_all(
        &self,
        member: &str,
        call: impl Fn(Option<&str>) -> Call,
    ) -> Result<Items, Failure> {
        let mut items = Vec::new();
        let mut marker = None::<String>;
        for _ in 0..PAGES_MAX {
            let mut page = self.read(call(marker.as_deref())).await?;
            if let Some(Value::Array(more)) = page.get_mut(member) {
                items.append(more);
            }
            let next =
                ["NextMarker", "NextToken", "Marker"].iter().find_map(|it| page[it].as_str());
            marker = next.filter(|next| !next.is_empty()).map(str::to_owned);
            if marker.is_none() {
                break;
            }
        }
        Ok(Items { items, is_partial: marker.is_some() })
    }

    /// Sends a typed request to KMS in a Region.
    pub(crate) async fn kms_in<R: KmsRequest>(
        &self,
        region: &Region,
        request: R,
    ) -> Result<R::Response, Failure> {
        let request: meridian_model::Request = request.into();
        let operation: Operation = request.operation();
        let members = self.read(Call::of(request).in_region(region)).await?;
        let response = Response::decode(operation, members.to_string().as_bytes());
        response.ok().and_then(R::select).ok_or_else(Failure::unreadable)
    }

    /// Sends a typed request to KMS in the Region of the page.
    pub(crate) async fn kms<R: KmsRequest>(&self, request: R) -> Result<R::Response, Failure> {
        self.kms_in(self.region(), request).await
    }

    /// Sends one of the console's own requests to a Region.
    pub(crate) async fn ask_in<R: ConsoleRequest>(
        &self,
        region: &Region,
        request: R,
    ) -> Result<R::Response, Failure> {
        let parameters = serde_json::to_value(request).map_err(|_| Failure::unreadable())?;
        let members = self.read(Call::meridian(R::NAME, parameters).in_region(region)).await?;
        serde_json::from_value(members).map_err(|_| Failure::unreadable())
    }

    /// Sends one of the console's own requests to the Region of the page.
    pub(crate) async fn ask<R: ConsoleRequest>(&self, request: R) -> Result<R::Response, Failure> {
        self.ask_in(self.region(), request).await
    }

    /// Asks the policy engine about actions, each with its resource: the ID of a key, an ARN or
    /// `*`. Without an answer, none is missing, and the request itself decides.
    pub(crate) async fn permissions(&self, wanted: &[(&str, &str)]) -> Permissions {
        let permission = |(action, resource): &(&str, &str)| Permission {
            action: (*action).to_owned(),
            resource: (*resource).to_owned(),
        };
        let permissions: Vec<Permission> = wanted.iter().map(permission).collect();
        let answer = self.ask(CheckPermissions { permissions: permissions.clone() }).await;
        let decided = permissions.into_iter().zip(answer.into_iter().flat_map(|it| it.allowed));
        Permissions(decided.filter(|(_, is_allowed)| !is_allowed).map(|(it, _)| it).collect())
    }

    /// Returns the value that was last kept under this name, and its time.
    pub(crate) fn last<T: Any + Clone>(&self, name: String) -> Option<(Timestamp, T)> {
        self.memory.last(&(self.viewer.clone(), name))
    }

    /// Keeps a value for later pages of the same viewer.
    pub(crate) fn keep<T: Any + Send + Sync>(&self, name: String, value: T) {
        self.memory.keep((self.viewer.clone(), name), self.now(), value);
    }

    /// Returns a Region's answer, or the last one with this name if the Region is silent. The name
    /// must contain everything that the answer depends on, such as the Region and the key.
    pub(crate) fn or_last<T: Any + Clone + Send + Sync>(
        &self,
        region: &Region,
        name: String,
        answer: Result<T, Failure>,
    ) -> Result<Known<T>, Failure> {
        self.memory.or_last((self.viewer.clone(), name), region, self.now(), answer)
    }
}
