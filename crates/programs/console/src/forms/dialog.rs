//! The form of an action, as a dialog or as a card.

use maud::{Markup, html};

use crate::client::{Failure, Kind};
use crate::context::{FieldError, RequestContext, Values};
use crate::forms::{Action, Field, Review};
use crate::ui::{self, Tone};

/// The field of the button that only shows the command.
pub(super) const PREVIEW: &str = "_preview";
/// The field with the digest of the values that were reviewed.
pub(super) const REVIEWED: &str = "_reviewed";
/// The field with the digest of the values with which the form was opened.
pub(super) const BASIS: &str = "_basis";

/// The state of an open form.
pub(crate) struct Shown {
    pub(super) values: Values,
    pub(super) field_error: Option<FieldError>,
    pub(super) failure: Option<Failure>,
    pub(super) result: Option<Markup>,
}

impl Shown {
    pub(super) const fn of(values: Values) -> Self {
        Self { values, field_error: None, failure: None, result: None }
    }

    /// Returns whether the form was submitted in vain.
    pub(crate) const fn has_failed(&self) -> bool {
        self.field_error.is_some() || self.failure.is_some()
    }
}

impl Action {
    pub(crate) fn dialog(&self, context: &RequestContext, shown: &Shown) -> Markup {
        html! {
            dialog.card open aria-labelledby="form-title" data-close=(context.here()) {
                (self.form(context, shown, true))
            }
        }
    }

    pub(crate) fn card(&self, context: &RequestContext, shown: &Shown) -> Markup {
        html! { section.card.sheet { (self.form(context, shown, false)) } }
    }

    fn form(&self, context: &RequestContext, shown: &Shown, can_close: bool) -> Markup {
        let encoding = self.fields.iter().any(Field::is_file).then_some("multipart/form-data");
        let field_error_of = |field: &Field| {
            let field_error = shown.field_error.as_ref().filter(|it| it.field == field.name);
            field_error.map(|it| it.message.as_str())
        };
        let review = match &self.review {
            Review::Ready(review) | Review::Failed(review) => Some(review),
            Review::Pending | Review::NotNeeded => None,
        };
        let review = review.filter(|_| shown.field_error.is_none());
        let is_final = match self.review {
            Review::NotNeeded => true,
            Review::Ready(_) => review.is_some(),
            Review::Pending | Review::Failed(_) => false,
        };
        // The parameters of fixed fields stay, because the page may look at them.
        let fixed = context.parameters.iter().filter(|(name, _)| name.starts_with('_'));
        let target = fixed.fold(self.opened.clone(), |link, (name, value)| link.and(name, value));
        html! {
            form.form method="post" action=(target) enctype=[encoding] data-form=(self.name) {
                input type="hidden" name="_token" value=(context.form_token);
                input type="hidden" name="_once" value=(context.form_id);
                input type="hidden" name=(BASIS) value=(shown.values.text(BASIS));
                // Without fields, it begins at its title, so that Enter confirms nothing.
                @let is_question = can_close && !self.fields.iter().any(Field::is_editable);
                h2 #form-title tabindex=[is_question.then_some(-1)] { (self.title) }
                (self.problem(context, shown))
                @if let Some(text) = &self.text { div.text { (text) } }
                @for field in &self.fields { (field.render(&shown.values, field_error_of(field))) }
                @if let Some(review) = review {
                    @if is_final {
                        input type="hidden" name=(REVIEWED) value=(shown.values.digest());
                    }
                    div.review tabindex="-1" { (review) }
                }
                @if let Some(result) = &shown.result { div.review tabindex="-1" { (result) } }
                div.row.buttons {
                    button.button.main.danger[self.is_dangerous && is_final]
                        disabled[self.reason().is_some()] {
                        (if is_final { &self.submit } else { "Review" })
                    }
                    @if can_close {
                        a.button href=(context.here()) {
                            (if shown.result.is_some() { "Close" } else { "Cancel" })
                        }
                    }
                    noscript { button.button name=(PREVIEW) value="1" { "Update command" } }
                }
                (self.command(context, &shown.values))
            }
        }
    }

    fn command(&self, context: &RequestContext, values: &Values) -> Markup {
        html! {
            div.field data-command {
                @match (self.plan)(context, values) {
                    Ok(plan) if plan.commands.is_empty() => {},
                    Ok(plan) => { span.label { "Command line" } (ui::commands(&plan.commands)) },
                    Err(_) => p.hint { "Complete the form to see its command." },
                }
            }
        }
    }

    /// Returns the reason why the form is disabled or has failed.
    fn problem(&self, context: &RequestContext, shown: &Shown) -> Markup {
        let has_field = |it: &&FieldError| self.fields.iter().any(|field| field.name == it.field);
        let stray = shown.field_error.as_ref().filter(|it| !has_field(it));
        let notice = match (&shown.failure, stray, self.reason()) {
            (Some(failure), ..) => failure_notice(context, failure),
            (None, Some(field_error), _) => ui::notice(Tone::Bad, &field_error.message, "", None),
            (None, None, Some(reason)) => ui::notice(Tone::Warn, reason, "", None),
            (None, None, None) => return html! {},
        };
        html! { div.problem role="alert" tabindex="-1" { (notice) } }
    }
}

fn failure_notice(context: &RequestContext, failure: &Failure) -> Markup {
    let id = failure.request_id.as_ref().map(|id| format!("Request `{id}`.")).unwrap_or_default();
    match failure.kind {
        Kind::Unavailable if !failure.message.contains("nothing was changed") => {
            let link = html! { a href=(context.here()) { "Check" } };
            let details = format!("{failure} {id}");
            ui::notice(Tone::Warn, "The change may have been made.", &details, Some(link))
        }
        Kind::Denied | Kind::NotFound | Kind::Refused | Kind::Unavailable => {
            ui::notice(Tone::Bad, &failure.message, &id, None)
        }
    }
}
