//! The card "Who has access".

use futures::future::join_all;
use maud::{Markup, html};
use meridian_model::{GetKeyPolicyRequest, ListGrantsRequest};
use serde_json::Value;

use super::principals;
use super::principals::{Ability, Entry};
use crate::client::iam::{self, Entity, Evaluations};
use crate::client::{Call, Failure, Kind};
use crate::context::RequestContext;
use crate::pages::key::Key;
use crate::pages::key::regions::members::regions_of;
use crate::ui::{self, Card, Tone, Width, format};

const SIMULATE: &str = "iam:SimulatePrincipalPolicy";
/// The most users and roles that are simulated. Each one is a request and an audit record.
const SIMULATIONS_MAX: usize = 12;
const ROWS_MAX: usize = 8;

struct Access {
    entries: Vec<Entry>,
    /// Sentences about what the entries lack.
    gaps: Vec<String>,
}

pub(super) async fn card(context: &RequestContext, key: &Key) -> Markup {
    let check = context.link(&["access"]).with("key", &key.id);
    Card::new("Who has access", Width::Five)
        .note(format!("in {}", context.region()))
        .links(html! { a href=(check) { "Check a request" } })
        .of(&load(context, key).await, |access| content(context, key, access))
}

async fn load(context: &RequestContext, key: &Key) -> Result<Access, Failure> {
    if let Some(reason) = context.permissions(&[(SIMULATE, "*")]).await.missing(SIMULATE) {
        return Err(Failure::new(Kind::Denied, reason));
    }
    let first = |entity: Entity| context.read(entity.list(SIMULATIONS_MAX + 1, None));
    let (policy, grants, users, roles) = tokio::join!(
        context.read(GetKeyPolicyRequest { key_id: key.id.clone(), policy_name: None }),
        context.read(ListGrantsRequest {
            key_id: key.id.clone(),
            limit: Some(100),
            ..Default::default()
        }),
        first(Entity::User),
        first(Entity::Role),
    );
    let policy: Value = serde_json::from_str(&policy?.policy).map_err(|_| Failure::unreadable())?;
    let mut gaps = Vec::new();
    let grants = grants.map_err(|failure| gaps.push(failure.message)).unwrap_or_default();
    let [users, roles] = [users, roles]
        .map(|list| list.map_err(|failure| gaps.push(failure.message)).unwrap_or_default());
    if grants.truncated {
        gaps.push("Only the first 100 grants are included.".to_owned());
    }
    let account = &key.metadata.aws_account_id;
    let abilities = abilities_of(key);
    let mut entries = principals::of_policy(&policy, account, abilities);
    entries.extend(grants.grants.iter().filter_map(|grant| principals::of_grant(grant, abilities)));
    let mut access = Access { entries, gaps };
    let listed = users.identities.iter().chain(&roles.identities);
    access.simulate(context, key, listed.map(|identity| identity.arn.as_str()).collect()).await;
    Ok(access)
}

const fn abilities_of(key: &Key) -> &'static [Ability] {
    principals::abilities(key.metadata.key_usage)
}

impl Access {
    /// Simulates the users and roles of the entries, and then the `listed` ones.
    async fn simulate(&mut self, context: &RequestContext, key: &Key, listed: Vec<&str>) {
        let mut arns: Vec<String> = Vec::new();
        for arn in self.entries.iter().map(|it| it.principal.as_str()).chain(listed) {
            let is_own = matches!(Principal::of(arn, key), Principal::Identity(..));
            if is_own && arns.len() <= SIMULATIONS_MAX && !arns.iter().any(|it| it == arn) {
                arns.push(arn.to_owned());
            }
        }
        if arns.len() > SIMULATIONS_MAX {
            arns.truncate(SIMULATIONS_MAX);
            self.gaps.push(format!("Only {SIMULATIONS_MAX} users and roles were checked."));
        }
        let answers = join_all(arns.iter().map(|arn| context.read(simulation(key, arn)))).await;
        for (arn, answer) in arns.iter().zip(answers) {
            match answer {
                Ok(answer) => {
                    let results = &answer.evaluation_results;
                    principals::correct(&mut self.entries, arn, results, abilities_of(key));
                }
                Err(_) => self.gaps.push("Some users and roles could not be checked.".to_owned()),
            }
        }
        self.gaps.dedup();
        self.entries = principals::merged(std::mem::take(&mut self.entries));
        self.entries.sort_by_key(|it| Principal::of(&it.principal, key).rank());
    }
}

fn simulation(key: &Key, arn: &str) -> Call<Evaluations> {
    let actions = principals::operations(abilities_of(key)).map(|it| format!("kms:{it}"));
    iam::simulate(arn, &actions.collect::<Vec<_>>(), &key.metadata.arn)
}

/// The kind of a principal, as the account of the key sees it.
enum Principal<'a> {
    Everyone,
    /// The other account, and the rest of the ARN.
    Foreign(&'a str, &'a str),
    /// `user` or `role`, and the name.
    Identity(&'a str, &'a str),
    Account,
    /// A service, a session or a deleted identity.
    Other(&'a str),
}

impl<'a> Principal<'a> {
    fn of(text: &'a str, key: &Key) -> Self {
        let parts: Vec<&str> = text.splitn(6, ':').collect();
        match parts[..] {
            ["*"] => Self::Everyone,
            [_, _, _, _, account, rest] if account != key.metadata.aws_account_id => {
                Self::Foreign(account, rest)
            }
            [_, _, _, _, _, "root"] => Self::Account,
            [_, _, _, _, _, rest] => match rest.split('/').collect::<Vec<_>>()[..] {
                [kind @ ("user" | "role"), .., name] => Self::Identity(kind, name),
                _ => Self::Other(rest),
            },
            _ => Self::Other(text),
        }
    }

    /// Returns its place in the table. Access from outside comes first, so that it is never cut.
    const fn rank(&self) -> u8 {
        match self {
            Self::Everyone => 0,
            Self::Foreign(..) => 1,
            Self::Account => 2,
            Self::Identity(..) => 3,
            Self::Other(_) => 4,
        }
    }

    fn render(&self, context: &RequestContext, is_conditional: bool) -> Markup {
        html! {
            @match self {
                Self::Everyone => {
                    "Everyone " @if !is_conditional { (ui::badge(Tone::Bad, "Public")) }
                },
                Self::Foreign(account, rest) => {
                    (format::account(account)) " "
                    @if *rest != "root" { (rest) " " }
                    (ui::badge(Tone::Warn, "Other account"))
                },
                Self::Identity(kind, name) => {
                    a href=(context.link(&["identities", &format!("{kind}s"), name])) {
                        (kind) "/" (name)
                    }
                },
                Self::Account => "This account",
                Self::Other(text) => (text),
            }
        }
    }
}

fn content(context: &RequestContext, key: &Key, Access { entries, gaps }: &Access) -> Markup {
    let rows = html! {
        @for entry in entries.iter().take(ROWS_MAX) {
            tr {
                td { (Principal::of(&entry.principal, key).render(context, entry.is_conditional)) }
                td {
                    (principals::words(entry, abilities_of(key)))
                    @if entry.is_conditional { span.muted { " · with conditions" } }
                }
                td { (entry.through) }
            }
        }
    };
    let head = html! { th { "Principal" } th { "May" } th { "Through" } };
    let has_related = regions_of(context, key).len() > 1;
    html! {
        div.principals { (ui::table("Principals", head, rows)) }
        footer {
            span {
                @if entries.len() > ROWS_MAX { "And " (entries.len() - ROWS_MAX) " more. " }
                @for gap in gaps { (gap) " " }
                @if has_related { "Each Region has its own policy." }
                @else { "IAM policies with conditions may allow more." }
            }
            @if has_related { a.push href=(key.link(context, "regions")) { "Compare policies" } }
        }
    }
}
