//! Rules for instance profiles, account aliases and OpenID Connect providers.

use std::collections::BTreeSet;

use meridian_model::{EntityKind, ErrorCode};
use meridian_state::IdentityRow;
use meridian_state::records::identity_changes::{
    IdentityChange, NewOidcProvider, OidcProviderUpdate, Tagged,
};

use crate::identity_world::*;

const URL: &str = "example.com/id";

fn delete_profile(text: &str) -> IdentityChange {
    IdentityChange::DeleteInstanceProfile { account: account(), profile: name(text) }
}

fn delete_alias(text: &str) -> IdentityChange {
    IdentityChange::DeleteAccountAlias { account: account(), alias: text.to_owned() }
}

fn update(update: OidcProviderUpdate) -> IdentityChange {
    IdentityChange::UpdateOidcProvider { account: account(), url: URL.to_owned(), update }
}

#[test]
fn a_profile_and_its_role_are_deleted_only_after_they_are_separated() {
    let mut home = Place::home();
    home.done(create_role("reader"));
    home.done(create_role("writer"));
    home.done(create_profile("Web"));
    assert_eq!(home.refused(create_profile("web")).code, ErrorCode::IamEntityAlreadyExists);
    home.done(add_role("Web", "reader"));
    assert_eq!(home.refused(add_role("Web", "writer")).code, ErrorCode::IamLimitExceeded);
    assert_eq!(home.refused(remove_role("Web", "writer")).code, ErrorCode::IamNoSuchEntity);
    assert_eq!(home.refused(delete_profile("Web")).code, ErrorCode::IamDeleteConflict);
    let delete_role = || IdentityChange::DeleteEntity(entity(EntityKind::Role, "reader"));
    assert_eq!(home.refused(delete_role()).code, ErrorCode::IamDeleteConflict);
    home.done(remove_role("Web", "reader"));
    home.done(delete_role());
    home.done(delete_profile("Web"));
    assert_eq!(home.refused(delete_profile("Web")).code, ErrorCode::IamNoSuchEntity);
    assert_eq!(home.refused(add_role("Web", "writer")).code, ErrorCode::IamNoSuchEntity);
}

#[test]
fn profiles_are_found_by_name_and_by_role() {
    let mut home = Place::home();
    home.done(create_role("reader"));
    for text in ["b", "C", "a"] {
        home.done(create_profile(text));
        home.done(add_role(text, "reader"));
    }
    home.done(remove_role("b", "reader"));
    let identities = home.state.identities();
    let role = identities.role(account(), &name("reader")).expect("created");
    let names = |after: Option<&str>| -> Vec<String> {
        let after = after.map(name);
        let found = identities.instance_profiles_of(role, after.as_ref());
        found.map(|row| row.name.to_string()).collect()
    };
    assert_eq!(names(None), ["a", "C"]);
    assert_eq!(names(Some("a")), ["C"]);
    assert_eq!(identities.instance_profiles(account(), None).count(), 3);
    assert_eq!(identities.instance_profiles(other_account(), None).count(), 0);
    assert!(identities.instance_profile(account(), &name("c")).is_none(), "exact names only");
}

#[test]
fn an_account_has_one_alias_that_no_other_account_has() {
    let mut home = Place::home();
    home.done(create_alias("one"));
    assert_eq!(home.refused(create_alias("one")).code, ErrorCode::IamEntityAlreadyExists);
    home.done(create_alias("two"));
    let of_other = |alias: &str| IdentityChange::CreateAccountAlias {
        account: other_account(),
        alias: alias.to_owned(),
    };
    assert_eq!(home.refused(of_other("two")).code, ErrorCode::IamEntityAlreadyExists);
    home.done(of_other("one"));
    assert_eq!(home.refused(delete_alias("one")).code, ErrorCode::IamNoSuchEntity);
    home.done(delete_alias("two"));
    assert!(home.state.identities().account_alias(account()).is_none());
}

#[test]
fn providers_keep_their_limits() {
    let mut home = Place::home();
    home.done(create_provider(URL));
    assert_eq!(home.refused(create_provider(URL)).code, ErrorCode::IamEntityAlreadyExists);
    let ids = |count: usize| -> BTreeSet<String> { (0..count).map(|id| id.to_string()).collect() };
    let with_ids = |url: &str, count| {
        IdentityChange::CreateOidcProvider(NewOidcProvider {
            client_ids: ids(count),
            ..provider(url)
        })
    };
    assert_eq!(home.refused(with_ids("many", 101)).code, ErrorCode::IamLimitExceeded);
    let thumbprints = vec!["a".repeat(40); 6];
    let too_many = home.refused(update(OidcProviderUpdate::Thumbprints(thumbprints)));
    assert_eq!(too_many.code, ErrorCode::IamInvalidInput);
    for number in 1..100 {
        home.done(with_ids(&format!("{number}.example.com"), 100));
    }
    assert_eq!(home.refused(with_ids("one-more", 1)).code, ErrorCode::IamLimitExceeded);
    let full = IdentityChange::UpdateOidcProvider {
        account: account(),
        url: "1.example.com".to_owned(),
        update: OidcProviderUpdate::AddClientId("one-more".to_owned()),
    };
    assert_eq!(home.refused(full).code, ErrorCode::IamLimitExceeded);
}

#[test]
fn client_ids_are_added_and_removed_once() {
    let mut home = Place::home();
    home.done(create_provider(URL));
    let mut ids_after = |change: OidcProviderUpdate| {
        let IdentityRow::OidcProvider(row) = home.done(update(change)) else {
            panic!("not the provider")
        };
        row.client_ids.iter().cloned().collect::<Vec<_>>()
    };
    let added = ["app", "sts.amazonaws.com"];
    assert_eq!(ids_after(OidcProviderUpdate::AddClientId("app".to_owned())), added);
    assert_eq!(ids_after(OidcProviderUpdate::AddClientId("app".to_owned())), added);
    assert_eq!(ids_after(OidcProviderUpdate::RemoveClientId("other".to_owned())), added);
    assert_eq!(ids_after(OidcProviderUpdate::RemoveClientId("app".to_owned())), added[1..]);
}

#[test]
fn tags_of_missing_resources_are_refused() {
    let mut home = Place::home();
    for resource in [
        Tagged::InstanceProfile(account(), name("web")),
        Tagged::OidcProvider(account(), URL.to_owned()),
    ] {
        let tags = [("a".to_owned(), "b".to_owned())].into();
        let refused = home.refused(IdentityChange::Tag { resource, tags });
        assert_eq!(refused.code, ErrorCode::IamNoSuchEntity);
    }
}
