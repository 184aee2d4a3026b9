//! Tags, and pairs of an encryption context, whose keys differ only in letter case.
//!
//! A resource can have both `Stage` and `stage`, but `aws:ResourceTag/Stage` names them both. A
//! `Deny` applies if it matches either value, and an `Allow` only if it matches each of them. So
//! adding another spelling of a tag never gives more access.

use std::cell::{Cell, OnceCell};

use crate::context::{ConditionContext, ContextKey, ContextValue, PolicyContext};
use crate::statement::Effect;

/// With more spellings than this, the decision goes against the caller without trying them.
const SPELLINGS_MAX: usize = 8;

/// Returns whether `test`, a part of a statement with this effect, is satisfied.
pub(crate) fn satisfy(
    lookup: &PolicyContext<'_>,
    effect: Effect,
    test: impl Fn(&PolicyContext<'_>) -> bool,
) -> bool {
    let choice = Choice {
        context: lookup.context,
        tag: OnceCell::new(),
        index: Cell::new(0),
        is_undecidable: Cell::new(false),
    };
    let mut narrowed = *lookup;
    narrowed.context = &choice;
    let against_caller = effect == Effect::Deny;
    loop {
        if test(&narrowed) == against_caller || choice.is_undecidable.get() {
            return against_caller;
        }
        choice.index.set(choice.index.get() + 1);
        if choice.tag.get().is_none_or(|(_, count)| choice.index.get() >= *count) {
            return !against_caller;
        }
    }
}

/// A context that shows one spelling at a time.
struct Choice<'a> {
    context: &'a dyn ConditionContext,
    /// The first tag that turned out to have several spellings, and their number.
    tag: OnceCell<(ContextKey, usize)>,
    index: Cell<usize>,
    /// True if that tag has too many spellings, or a second tag has several as well.
    is_undecidable: Cell<bool>,
}

impl ConditionContext for Choice<'_> {
    fn value(&self, key: &ContextKey) -> Option<ContextValue<'_>> {
        match self.context.value(key)? {
            ContextValue::Many(values) if values.len() > 1 && has_spellings(key) => {
                let (tag, count) = self.tag.get_or_init(|| (key.clone(), values.len()));
                if tag != key || *count > SPELLINGS_MAX {
                    self.is_undecidable.set(true);
                }
                values.into_iter().nth(self.index.get()).map(ContextValue::One)
            }
            value => Some(value),
        }
    }

    fn spend(&self, steps: usize) -> bool {
        self.context.spend(steps)
    }
}

fn has_spellings(key: &ContextKey) -> bool {
    matches!(
        key.name(),
        "aws:requesttag" | "aws:resourcetag" | "iam:resourcetag" | "kms:encryptioncontext"
    )
}
