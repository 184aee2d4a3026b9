//! A deposed leader that is isolated must return a retryable error for a change of a key that it
//! does not know, not `NotFoundException`. It must not answer operators from its old state either.

use meridian_api_types::admin::{Administration, ManageQuotas, Operator};
use meridian_model::shapes::{CreateAliasRequest, UpdateKeyDescriptionRequest};
use meridian_testkit::Cluster;
use meridian_testkit::waiting::retry;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_isolated_leader_returns_retryable_errors_for_unknown_keys() {
    let cluster = Cluster::builder().start().await;
    let region = cluster.regions()[0].clone();
    let former = cluster.await_common_leader(&cluster.running(&region)).await;
    cluster.switchboard().isolate(&former);
    let others: Vec<_> =
        cluster.running(&region).into_iter().filter(|name| *name != former).collect();
    let client = cluster.client_on(&cluster.await_leader_among(&others).await);
    let key_id = retry(|| client.create_key("made by the others")).await.expect("created").key_id;

    let cut_off = cluster.client_on(&former);
    let update =
        UpdateKeyDescriptionRequest { key_id: key_id.clone(), description: "changed".to_owned() };
    let alias =
        CreateAliasRequest { alias_name: "alias/new".to_owned(), target_key_id: key_id.clone() };
    let operator = Operator { name: "test".to_owned(), source: None };
    let admin = &cluster.node(&former).services().admin;
    let (updated, named, quotas) = tokio::join!(
        cut_off.call(update.clone()),
        cut_off.call(alias.clone()),
        admin.administer(operator, Administration::Quotas(ManageQuotas::List(None))),
    );
    quotas.expect_err("the others may have changed a quota");
    for error in [updated.expect_err("there is no quorum"), named.expect_err("there is no quorum")]
    {
        assert!(error.is_retryable(), "{}: {error}", error.code);
    }

    cluster.switchboard().heal();
    retry(|| cut_off.call(update.clone())).await.expect("changed");
    retry(|| cut_off.call(alias.clone())).await.expect("made");
    cluster.shutdown().await;
}
