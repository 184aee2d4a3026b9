//! The reads of a page. They share one deadline, so independent ones must run together.

use std::any::Any;

use meridian_api_types::console::{CheckPermissions, Permission};
use meridian_model::{ListAliasesRequest, Region, Timestamp};

use crate::client::{ApiRequest, Failure, ListPage, need};
use crate::context::{Known, RequestContext};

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
#[derive(Clone, Debug)]
pub(crate) struct Items<T> {
    pub(crate) items: Vec<T>,
    /// True if the list has more items than were read.
    pub(crate) is_partial: bool,
}

impl RequestContext {
    /// Waits for `work` until the deadline of the page. `who` names the one that is silent then.
    pub(crate) async fn in_time<T>(
        &self,
        who: impl std::fmt::Display,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let result = tokio::time::timeout_at(self.deadline, work).await;
        result.unwrap_or_else(|_| Err(Failure::silent(who)))
    }

    /// Returns the response to a request. Unless the request names a Region, it goes to that of
    /// the page.
    pub(crate) async fn read<Family, R: ApiRequest<Family>>(
        &self,
        request: R,
    ) -> Result<R::Response, Failure> {
        let call = request.call();
        self.in_time(self.client.region_of(&call), self.client.send(&call)).await
    }

    /// Returns the response to a request in a Region.
    pub(crate) async fn read_in<Family, R: ApiRequest<Family>>(
        &self,
        region: &Region,
        request: R,
    ) -> Result<R::Response, Failure> {
        self.read(request.call().in_region(region)).await
    }

    /// Reads all pages of a list. `request` gets the marker of the next page.
    pub(crate) async fn read_all<Family, R: ApiRequest<Family, Response: ListPage>>(
        &self,
        request: impl Fn(Option<String>) -> R,
    ) -> Result<Items<<R::Response as ListPage>::Item>, Failure> {
        let mut items = Vec::new();
        let mut marker = None;
        for _ in 0..PAGES_MAX {
            let (more, next) = self.read(request(marker)).await?.into_parts();
            items.extend(more);
            marker = next.filter(|next| !next.is_empty());
            if marker.is_none() {
                break;
            }
        }
        Ok(Items { items, is_partial: marker.is_some() })
    }

    /// Returns the aliases of a key in a Region.
    pub(crate) async fn aliases_in(
        &self,
        region: &Region,
        key_id: &str,
    ) -> Result<Vec<String>, Failure> {
        let request = |marker| {
            let key_id = Some(key_id.to_owned());
            ListAliasesRequest { key_id, limit: Some(100), marker }.call().in_region(region)
        };
        let aliases = self.read_all(request).await?.items;
        Ok(aliases.into_iter().map(|alias| alias.alias_name).collect())
    }

    /// Asks the policy engine about actions, each with its resource: the ID of a key, an ARN or
    /// `*`. Without an answer, none is missing, and the request itself decides.
    pub(crate) async fn permissions(&self, wanted: &[(&str, &str)]) -> Permissions {
        let permission = |(action, resource): &(&str, &str)| Permission {
            action: (*action).to_owned(),
            resource: (*resource).to_owned(),
        };
        let permissions: Vec<Permission> = wanted.iter().map(permission).collect();
        let answer = self.read(CheckPermissions { permissions: permissions.clone() }).await;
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
