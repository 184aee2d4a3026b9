//! Custom key stores: their list, and the page of each one.

mod connection;
mod graphs;
mod proxy_file;
mod settings;
mod store;

use maud::{Markup, html};
use meridian_model::{
    CustomKeyStoreType, CustomKeyStoresListEntry as Store, DescribeCustomKeyStoresRequest,
};

use crate::client::Failure;
use crate::forms::Action;
use crate::page::{self, Outcome, Page};
use crate::ui::{self, Card, Tone, Width, format};
use crate::visit::Visit;

const CREATE: &str = "kms:CreateCustomKeyStore";
/// The most key stores of one response, and far more than the quota allows.
const STORES_MAX: u32 = 1_000;

pub(super) async fn page(visit: &Visit, rest: &[&str]) -> Outcome {
    match rest {
        [] => Ok(list(visit).await.into()),
        [id] => store::page(visit, id).await,
        [..] => Err(Failure::no_such_page()),
    }
}

async fn list(visit: &Visit) -> Page {
    let request = DescribeCustomKeyStoresRequest { limit: Some(STORES_MAX), ..Default::default() };
    let (stores, permissions) =
        tokio::join!(visit.read(request), visit.permissions(&[(CREATE, "*")]));
    let stores = stores.map(|it| it.custom_key_stores);
    let [external, hsm] = [settings::create_external(visit), settings::create_hsm(visit)]
        .map(|action| action.unless(permissions.missing(CREATE)));
    let all = || stores.iter().flatten();
    let is_changing = all().any(connection::is_changing);
    let buttons = html! {
        @if is_changing { (page::updated(visit)) }
        (hsm.button()) (external.main_button())
    };
    let failures: Vec<Markup> = all().filter_map(|it| failure(visit, it)).collect();
    let title = format!("Key stores in {}", visit.region());
    let sentence = "Keys in a key store also need a backing key outside of the cluster.";
    let content = html! {
        (ui::heading("Key stores", sentence, buttons))
        (ui::notices("Failed connections", &failures))
        (Card::new(title, Width::Full).of(&stores, |it| table(visit, it, &external)))
    };
    Page { is_live: is_changing, ..Page::new("Key stores", content).actions([external, hsm]) }
}

fn failure(visit: &Visit, store: &Store) -> Option<Markup> {
    let (cause, _) = connection::cause_and_remedy(store.connection_error_code?);
    let page = visit.link(&["key-stores", &store.custom_key_store_id]);
    let message = format!("{} could not connect.", store.custom_key_store_name);
    Some(ui::notice(Tone::Bad, &message, cause, Some(html! { a href=(page) { "Show remedy" } })))
}

const fn kind(store: &Store) -> &'static str {
    match store.custom_key_store_type {
        CustomKeyStoreType::AwsCloudhsm => "HSM key store",
        CustomKeyStoreType::ExternalKeyStore => "External key store",
    }
}

fn table(visit: &Visit, stores: &[Store], create: &Action) -> Markup {
    if stores.is_empty() {
        let sentence = format!(
            "No key stores in {} yet. An operator must first list the proxy or the HSMs under \
             `[key_stores]` in the configuration.",
            visit.region()
        );
        let command = visit.client.command(&settings::example());
        return ui::empty("store", &sentence, create.button(), &[command]);
    }
    let titles = ["Name", "Key store ID", "Connection", "Type", "Backend", "Created"];
    let rows = html! {
        @for store in stores {
            @let id = &store.custom_key_store_id;
            @let proxy = store.xks_proxy_configuration.as_ref();
            @let endpoint = proxy.and_then(|it| it.uri_endpoint.as_deref());
            @let backend = endpoint.or(store.cloud_hsm_cluster_id.as_deref());
            tr data-key=(id) {
                td.clip {
                    a href=(visit.link(&["key-stores", id])) { (store.custom_key_store_name) }
                }
                td { (ui::identifier(id, "the key store ID")) }
                td { (connection::badge(store)) }
                td { (kind(store)) }
                td.clip { code { (backend.unwrap_or_default()) } }
                td { (format::time_as(store.creation_date, &format::date(store.creation_date))) }
            }
        }
    };
    ui::table("Key stores", html! { @for title in titles { th { (title) } } }, rows)
}
