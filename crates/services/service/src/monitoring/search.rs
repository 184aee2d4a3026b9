//! The search of audit records in the trails of all nodes of the Region.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use meridian_audit::search::{
    Counts, Filter, GapPeriod, Merged, Page, SearchError, Term, TrailReader, merge,
};
use meridian_identity::Caller;
use meridian_model::{AccountId, ErrorCode, KeyId, NodeId, ServiceError};
use meridian_monitoring::audit_search::Lookup;
use meridian_state::RegionState;
use meridian_system::workload::{Claim, Lane, Overload};
use serde_json::Value;

use crate::monitoring::Monitoring;
use crate::monitoring::questions::Question;

/// Time for one page of one node.
const SEARCH_TIME: Duration = Duration::from_secs(10);
/// Every member knows the former ones, so a member that hangs needn't hold up each page for long.
const FORMER_MEMBERS_TIME: Duration = Duration::from_secs(2);
/// The most records in one page of one node.
const RECORDS_MAX: usize = 1_000;
/// The memory for the pages of all nodes.
const PAGES_BYTES: usize = 16 << 20;

impl Monitoring {
    /// Returns one page of `LookupEvents`. An incomplete answer could make somebody delete a key
    /// that is in use, so all nodes must answer, and the page must not reach a gap.
    pub(super) async fn look_up_events(
        &self,
        caller: &Caller,
        lookup: &Lookup,
    ) -> Result<Value, ServiceError> {
        let (merged, missing) = self
            .search_trails(
                Some(caller),
                &lookup.filter,
                lookup.positions.as_ref(),
                lookup.limit,
                None,
            )
            .await?;
        if missing.is_empty() {
            return lookup.response(&merged);
        }
        let nodes: Vec<String> = missing.keys().map(|node| format!("node {node}")).collect();
        let message = format!(
            "The events would be incomplete: the audit trail of {} of {} cannot be searched. \
             `meridian audit search` shows the reason and the other records.",
            nodes.join(" and "),
            self.node.group().name().region
        );
        Err(ServiceError::new(ErrorCode::ServiceUnavailable, message))
    }

    /// Replaces aliases and ARNs in a filter by key IDs, and returns the last of these.
    pub(crate) fn resolve_keys(&self, filter: &mut Filter) -> Result<Option<KeyId>, ServiceError> {
        let mut last = None;
        for term in &mut filter.terms {
            let Term::Key(text) = term else { continue };
            *text = last.insert(key_named(&self.node.state(), filter.account, text)?).to_string();
        }
        Ok(last)
    }

    /// Searches from `positions`, or all trails from their end. Returns the records, and the reason
    /// for each node whose records are missing. The new positions leave these nodes out. Without a
    /// `caller`, the search is for an operator.
    pub(crate) async fn search_trails(
        &self,
        caller: Option<&Caller>,
        filter: &Filter,
        positions: Option<&BTreeMap<u64, u64>>,
        limit: usize,
        time_for_others: Option<Duration>,
    ) -> Result<(Merged, BTreeMap<u64, String>), ServiceError> {
        let _memory = match caller {
            Some(caller) => {
                Some(self.node.claim(caller, Lane::Queries).reserve(PAGES_BYTES).await?)
            }
            None => None,
        };
        let limit = limit.clamp(1, RECORDS_MAX);
        let own = self.node.group().name().node;
        let asked = self.nodes_to_search(positions).into_iter().map(|(node, before)| {
            let principal = caller.map(|caller| caller.name_for_limits().to_owned());
            let question = Question::Search { filter: filter.clone(), before, limit, principal };
            let time = time_for_others.filter(|_| node != own).unwrap_or(SEARCH_TIME);
            async move { (node, self.ask::<Result<Page, String>>(node, question, time).await) }
        });
        let members = self.members();
        let former =
            self.former_members(&members, filter, time_for_others.unwrap_or(FORMER_MEMBERS_TIME));
        let (answers, former) = tokio::join!(join_all(asked), former);
        combine(answers, former, positions, limit)
    }

    /// Like [`Self::search_trails`] for an operator, but counts the records instead.
    pub(crate) async fn count_in_trails(
        &self,
        filter: &Filter,
        positions: Option<&BTreeMap<u64, u64>>,
    ) -> Result<(Merged, BTreeMap<u64, String>, Counts), ServiceError> {
        let asked = self.nodes_to_search(positions).into_iter().map(async |(node, before)| {
            let question = Question::Count { filter: filter.clone(), before };
            (node, self.ask::<Result<(Page, Counts), String>>(node, question, SEARCH_TIME).await)
        });
        let members = self.members();
        let former = self.former_members(&members, filter, FORMER_MEMBERS_TIME);
        let (answers, former) = tokio::join!(join_all(asked), former);
        let mut counts = Counts::default();
        let mut pages = Vec::new();
        for (node, answer) in answers {
            let page = match answer {
                Some(Ok((page, of_node))) => {
                    counts.add(of_node);
                    Ok(page)
                }
                Some(Err(reason)) => Err(reason),
                None => Err("it isn't responding, or hasn't been upgraded yet".to_owned()),
            };
            pages.push((node, Some(page)));
        }
        let (merged, missing) = combine(pages, former, positions, RECORDS_MAX)?;
        Ok((merged, missing, counts))
    }

    fn members(&self) -> Vec<NodeId> {
        let mut members = self.node.group().other_members();
        members.push(self.node.group().name().node);
        members
    }

    /// Returns the members that have more records, each with the record before which it continues.
    fn nodes_to_search(
        &self,
        positions: Option<&BTreeMap<u64, u64>>,
    ) -> Vec<(NodeId, Option<u64>)> {
        let members = self.members().into_iter();
        match positions {
            None => members.map(|node| (node, None)).collect(),
            Some(known) => {
                members.filter_map(|node| Some((node, Some(*known.get(&node.0)?)))).collect()
            }
        }
    }

    pub(super) async fn search_own_trail(
        &self,
        filter: Filter,
        before: Option<u64>,
        limit: usize,
        principal: Option<String>,
    ) -> Result<Page, String> {
        let workload = self.node.workload();
        let claim = match filter.account.zip(principal) {
            Some((account, principal)) => workload.claim(account, Lane::Queries, &principal),
            None => workload.region_claim(Lane::Queries, "search"),
        };
        let limit = limit.min(RECORDS_MAX);
        self.read_own_trail(&claim, move |reader| reader.search(&filter, before, limit)).await
    }

    pub(super) async fn count_in_own_trail(
        &self,
        filter: Filter,
        before: Option<u64>,
    ) -> Result<(Page, Counts), String> {
        let claim = self.node.workload().region_claim(Lane::Queries, "search");
        self.read_own_trail(&claim, move |reader| reader.count(&filter, before)).await
    }

    async fn read_own_trail<T: Send + 'static>(
        &self,
        claim: &Claim,
        read: impl FnOnce(&TrailReader) -> Result<T, SearchError> + Send + 'static,
    ) -> Result<T, String> {
        self.check_own_disk_for_search().await?;
        let reader = self.node.trail().reader().clone();
        let search = claim.run(move |_| Ok(read(&reader)));
        search.await.map_err(|error| error.message)?.map_err(|error| {
            tracing::error!(
                error = &error as &dyn std::error::Error,
                "the audit trail cannot be searched"
            );
            meridian_system::error_text::with_causes(&error)
        })
    }
}

/// Merges the pages of the members, and returns the reason for each one that has sent none.
fn combine(
    answers: Vec<(NodeId, Option<Result<Page, String>>)>,
    former_members: BTreeMap<NodeId, GapPeriod>,
    positions: Option<&BTreeMap<u64, u64>>,
    limit: usize,
) -> Result<(Merged, BTreeMap<u64, String>), ServiceError> {
    let mut pages = BTreeMap::new();
    for (node, gap) in former_members {
        // The trail of a former member is a gap from its beginning to its end.
        pages.insert(node.0, Page { gaps: vec![gap], ..Page::default() });
    }
    let mut missing = BTreeMap::new();
    for (NodeId(node), answer) in answers {
        match answer.unwrap_or_else(|| Err("it isn't responding".to_owned())) {
            Ok(page) => drop(pages.insert(node, page)),
            Err(reason) if reason == Overload::Busy.to_string() => {
                return Err(Overload::Busy.into());
            }
            Err(reason) => drop(missing.insert(node, reason)),
        }
    }
    let mut positions = positions.cloned().unwrap_or_default();
    positions.retain(|node, _| pages.contains_key(node));
    Ok((merge(pages, &positions, limit), missing))
}

/// Returns the key with an ID, ARN or alias. A mistake must not look like a key that is not used.
fn key_named(
    state: &RegionState,
    account: Option<AccountId>,
    text: &str,
) -> Result<KeyId, ServiceError> {
    let refusal =
        |reason: &str| ServiceError::validation(format!("{} {reason}.", text.escape_debug()));
    let arn: Vec<&str> =
        text.strip_prefix("arn:").map(|it| it.splitn(5, ':').collect()).unwrap_or_default();
    let (account, name) = match arn[..] {
        [_, "kms", region, ..] if region != state.region().as_str() => {
            return Err(refusal(&format!(
                "is not in {}; search in its own Region",
                state.region()
            )));
        }
        [_, "kms", _, owner, name] => (owner.parse().ok(), name.trim_start_matches("key/")),
        _ => (account, text),
    };
    if let Ok(key_id) = name.to_ascii_lowercase().parse() {
        return Ok(key_id);
    }
    let alias = name.parse().map_err(|_| refusal("is not a key ID, key ARN or alias"))?;
    let owners =
        state.accounts_with_keys().filter(|it| account.is_none_or(|account| *it == account));
    match owners.filter_map(|owner| state.alias(owner, &alias)).collect::<Vec<_>>()[..] {
        [only] => Ok(only.target),
        [] => Err(refusal(&format!("does not exist in {}", state.region()))),
        [..] => Err(refusal("exists in several accounts; specify the account")),
    }
}
