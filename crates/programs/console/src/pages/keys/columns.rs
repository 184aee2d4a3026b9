//! The columns of tables of keys.

use maud::{Markup, html};
use meridian_api_types::console::{FoundKey, KeyOrder, LastUse};
use meridian_model::{KeyMetadata, KeySpec, KeyUsageType, MultiRegionKeyType, OriginType};

use super::kept_parameters;
use crate::context::RequestContext;
use crate::ui::{self, Tone, format};

/// The parameter that names each chosen column.
const PARAMETER: &str = "column";
/// The most tags in a cell.
const TAGS_SHOWN: usize = 3;

/// A column of a table of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Column {
    Alias,
    Id,
    State,
    Description,
    Type,
    Spec,
    Usage,
    Origin,
    Store,
    Regionality,
    Tags,
    Created,
    End,
    LastUse,
}

impl Column {
    const ALL: [Self; 14] = [
        Self::Alias,
        Self::Id,
        Self::State,
        Self::Description,
        Self::Type,
        Self::Spec,
        Self::Usage,
        Self::Origin,
        Self::Store,
        Self::Regionality,
        Self::Tags,
        Self::Created,
        Self::End,
        Self::LastUse,
    ];
    const USUAL: [Self; 7] = [
        Self::Alias,
        Self::Id,
        Self::State,
        Self::Type,
        Self::Regionality,
        Self::Created,
        Self::LastUse,
    ];

    /// Returns its name in URLs, and its title.
    pub(super) const fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Alias => ("alias", "Alias"),
            Self::Id => ("id", "Key ID"),
            Self::State => ("state", "State"),
            Self::Description => ("description", "Description"),
            Self::Type => ("type", "Type"),
            Self::Spec => ("spec", "Key spec"),
            Self::Usage => ("usage", "Usage"),
            Self::Origin => ("origin", "Origin"),
            Self::Store => ("store", "Key store"),
            Self::Regionality => ("regionality", "Regionality"),
            Self::Tags => ("tags", "Tags"),
            Self::Created => ("created", "Created"),
            Self::End => ("end", "Deletion or expiry"),
            Self::LastUse => ("used", "Last use"),
        }
    }

    pub(super) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.words().0 == name)
    }

    pub(super) fn order(self) -> Option<KeyOrder> {
        let orders = [
            (Self::Alias, KeyOrder::Alias),
            (Self::Id, KeyOrder::KeyId),
            (Self::State, KeyOrder::State),
            (Self::Created, KeyOrder::Created),
            (Self::End, KeyOrder::End),
            (Self::LastUse, KeyOrder::LastUse),
        ];
        orders.into_iter().find(|it| it.0 == self).map(|it| it.1)
    }

    /// Returns the columns that the URL names, or the usual ones.
    pub(super) fn chosen(context: &RequestContext) -> Vec<Self> {
        let names = context.query_all(PARAMETER);
        if names.is_empty() {
            return Self::USUAL.to_vec();
        }
        Self::ALL.into_iter().filter(|it| it.is_fixed() || names.contains(&it.words().0)).collect()
    }

    /// Returns whether the list always has this column.
    const fn is_fixed(self) -> bool {
        matches!(self, Self::Alias | Self::Id)
    }

    /// Returns its `th`, which sorts the list if the column has an order.
    pub(crate) fn sortable_head(self, context: &RequestContext) -> Markup {
        let (name, title) = self.words();
        self.order()
            .map_or_else(|| html! { th { (title) } }, |_| ui::sortable(context, title, name))
    }

    /// Returns its `td` for a key.
    pub(crate) fn cell(self, context: &RequestContext, key: &FoundKey) -> Markup {
        let is_long = matches!(self, Self::Alias | Self::Description);
        html! { td.clip[is_long] { (self.value(context, key)) } }
    }

    fn value(self, context: &RequestContext, key: &FoundKey) -> Markup {
        let described = |value: &dyn Fn(&KeyMetadata) -> Markup| {
            key.metadata.as_ref().map_or_else(|| hidden("kms:DescribeKey"), value)
        };
        match self {
            Self::Alias => aliases(context, key),
            Self::Id => html! {
                span.identifier {
                    a href=(context.link(&["keys", &key.key_id])) { code { (key.key_id) } }
                    (ui::copy(&key.key_id, "the key ID"))
                }
            },
            Self::State => described(&|it| ui::key_state(it.key_state)),
            Self::Description => described(&|it| match it.description.as_str() {
                "" => absent(),
                text => html! { span title=(text) { (text) } },
            }),
            Self::Type => described(&|it| html! { (type_words(it)) }),
            Self::Spec => described(&|it| html! { code { (it.key_spec) } }),
            Self::Usage => described(&|it| html! { (usage_words(it.key_usage)) }),
            Self::Origin => described(&|it| html! { (origin_words(it.origin)) }),
            Self::Store => described(&|it| store(context, it)),
            Self::Regionality => described(&regionality),
            Self::Tags => key.tags.as_deref().map_or_else(|| hidden("kms:ListResourceTags"), tags),
            Self::Created => {
                described(&|it| format::time_as(it.creation_date, &format::date(it.creation_date)))
            }
            Self::End => described(&end),
            Self::LastUse => match &key.last_use {
                None => hidden("kms:GetKeyLastUsage"),
                Some(LastUse::Never) => html! { span.muted { "Never" } },
                Some(LastUse::At(_, at)) => format::ago(*at, context.now()),
            },
        }
    }
}

/// Returns the first alias of a key without `alias/`; `None` if it has none.
pub(crate) fn name_of(key: &FoundKey) -> Option<&str> {
    key.aliases.first().map(|alias| alias.strip_prefix("alias/").unwrap_or(alias))
}

/// Returns the mark for a value that the caller may not read.
fn hidden(permission: &str) -> Markup {
    let reason = format!("You need {permission} on this key.");
    html! { span.state.plain title=(reason) { (ui::icon("lock")) "Hidden" } }
}

/// Returns the permissions for the values of these columns that the caller may not read.
pub(super) fn missing_permissions(keys: &[FoundKey], columns: &[Column]) -> Vec<&'static str> {
    let has_own_permission = |it: &Column| matches!(it, Column::Tags | Column::LastUse);
    let is_described = columns.iter().any(|it| !it.is_fixed() && !has_own_permission(it));
    let lacks =
        |is_shown: bool, is_hidden: fn(&FoundKey) -> bool| is_shown && keys.iter().any(is_hidden);
    let all = [
        ("kms:DescribeKey", lacks(is_described, |it| it.metadata.is_none())),
        ("kms:ListResourceTags", lacks(columns.contains(&Column::Tags), |it| it.tags.is_none())),
        (
            "kms:GetKeyLastUsage",
            lacks(columns.contains(&Column::LastUse), |it| it.last_use.is_none()),
        ),
    ];
    all.into_iter().filter(|it| it.1).map(|it| it.0).collect()
}

fn absent() -> Markup {
    html! { span.muted { "–" } }
}

fn aliases(context: &RequestContext, key: &FoundKey) -> Markup {
    let Some(name) = name_of(key) else { return absent() };
    html! {
        a href=(context.link(&["keys", &key.key_id])) title=(name) { (name) }
        @if key.aliases.len() > 1 {
            " "
            a.muted.small href=(context.link(&["keys", &key.key_id, "aliases"])) {
                "+" (key.aliases.len() - 1) " more"
            }
        }
    }
}

fn type_words(key: &KeyMetadata) -> &'static str {
    if key.key_spec == KeySpec::SymmetricDefault {
        "Symmetric"
    } else if key.key_usage == KeyUsageType::GenerateVerifyMac {
        "HMAC"
    } else {
        "Asymmetric"
    }
}

pub(super) const fn usage_words(usage: KeyUsageType) -> &'static str {
    match usage {
        KeyUsageType::EncryptDecrypt => "Encrypt and decrypt",
        KeyUsageType::SignVerify => "Sign and verify",
        KeyUsageType::GenerateVerifyMac => "Generate and verify MACs",
        KeyUsageType::KeyAgreement => "Key agreement",
        KeyUsageType::EncapsulateDecapsulate => "Key encapsulation",
    }
}

pub(super) const fn origin_words(origin: OriginType) -> &'static str {
    match origin {
        OriginType::AwsKms => "Generated",
        OriginType::External => "Imported",
        OriginType::AwsCloudhsm => "HSM key store",
        OriginType::ExternalKeyStore => "External key store",
    }
}

fn store(context: &RequestContext, key: &KeyMetadata) -> Markup {
    let link = |id: &str| html! { a href=(context.link(&["key-stores", id])) { code { (id) } } };
    key.custom_key_store_id.as_deref().map_or_else(absent, link)
}

fn regionality(key: &KeyMetadata) -> Markup {
    match key.multi_region_configuration.as_ref().map(|set| set.multi_region_key_type) {
        None => html! { "Single-Region" },
        Some(MultiRegionKeyType::Primary) => ui::badge(Tone::Info, "Primary"),
        Some(MultiRegionKeyType::Replica) => ui::badge(Tone::Plain, "Replica"),
    }
}

fn tags(tags: &[(String, String)]) -> Markup {
    html! {
        @for (key, value) in tags.iter().take(TAGS_SHOWN) {
            code.tag.short title={ (key) "=" (value) } { (key) "=" (value) } " "
        }
        @if tags.len() > TAGS_SHOWN { span.muted.small { "+" (tags.len() - TAGS_SHOWN) " more" } }
        @if tags.is_empty() { (absent()) }
    }
}

fn end(key: &KeyMetadata) -> Markup {
    let deletion = key.deletion_date.map(|at| (at, "deletion"));
    let end = deletion.or(key.valid_to.map(|at| (at, "expiry")));
    end.map_or_else(absent, |(at, kind)| {
        html! { (format::time_as(at, &format::date(at))) span.muted { " · " (kind) } }
    })
}

/// Returns the menu in which the columns are chosen.
pub(super) fn menu(context: &RequestContext, chosen: &[Column]) -> Markup {
    // One column stays in the URL, because none would stand for the usual ones.
    let rest = context.here().with(PARAMETER, Column::Alias.words().0);
    let form = html! {
        form.column-choice method="get" action=(rest.path()) {
            (kept_parameters(&rest))
            @for column in Column::ALL.into_iter().filter(|it| !it.is_fixed()) {
                @let (name, title) = column.words();
                @let is_chosen = chosen.contains(&column);
                label.option {
                    input type="checkbox" name=(PARAMETER) value=(name) checked[is_chosen];
                    (title)
                }
            }
            div { button.button { "Show columns" } }
        }
    };
    ui::menu("Columns", form)
}
