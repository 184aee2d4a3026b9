//! A page, and the frame around its content.

mod frame;

pub(crate) use frame::{Frame, bare};
use maud::{Markup, html};

use crate::client::Failure;
use crate::context::{Link, RequestContext};
use crate::forms::Action;
use crate::ui::{self, format};

/// The answer to a request.
pub(crate) enum Reply {
    Page(Box<Page>),
    Redirect(Link),
}

/// A failure is shown in the normal frame. It is for pages of which nothing can be shown.
pub(crate) type Outcome = Result<Reply, Failure>;

/// The content of a page.
#[must_use]
pub(crate) struct Page {
    pub(crate) title: String,
    /// The heading and the cards: the children of a grid of twelve columns.
    pub(crate) content: Markup,
    pub(crate) actions: Vec<Action>,
    /// A form that is always open, between `content` and `below`.
    pub(crate) form: Option<Action>,
    pub(crate) below: Markup,
    pub(crate) is_live: bool,
    /// The number of problems, by the first segment of the page that shows them.
    pub(crate) problems: Vec<(&'static str, usize)>,
}

impl Page {
    pub(crate) fn new(title: impl Into<String>, content: Markup) -> Self {
        Self {
            title: title.into(),
            content,
            actions: Vec::new(),
            form: None,
            below: html! {},
            is_live: false,
            problems: Vec::new(),
        }
    }

    /// Adds actions whose forms open as dialogs.
    pub(crate) fn actions(mut self, actions: impl IntoIterator<Item = Action>) -> Self {
        self.actions.extend(actions);
        self
    }

    /// Adds a form that is always open, and the cards below it.
    pub(crate) fn form(self, form: Action, below: Markup) -> Self {
        Self { form: Some(form), below, ..self }
    }

    /// Makes the script refresh the cards every five seconds. The heading should have [`updated`].
    pub(crate) fn live(self) -> Self {
        Self { is_live: true, ..self }
    }

    /// Shows a number beside a link of the sidebar, such as `regions`.
    pub(crate) fn problems(mut self, segment: &'static str, count: usize) -> Self {
        self.problems.push((segment, count));
        self
    }
}

impl From<Page> for Reply {
    fn from(page: Page) -> Self {
        Self::Page(Box::new(page))
    }
}

/// Returns the time of a live page, and the button that pauses it.
pub(crate) fn updated(context: &RequestContext) -> Markup {
    let time = format::time_as(context.now(), &format::clock_with_seconds(context.now()));
    html! {
        span.muted.small data-updated { "Updated " (time) " UTC" }
        button.button type="button" data-pause aria-pressed="false" { (ui::icon("pause")) "Pause" }
    }
}
