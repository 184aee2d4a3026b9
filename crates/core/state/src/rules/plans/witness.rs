//! The steps of a witness. It knows only plans, and for each one the newest pairing.
//!
//! Always true: a pairing gets at most one decision, and none after the next one was opened.

use std::sync::Arc;

use crate::draft::Draft;
use crate::records::plans::{Case, PlanStep, Verdict, WitnessChange};
use crate::records::rows::Row;
use crate::rules::plans::record;

pub(super) fn apply(draft: &mut Draft<'_>, change: &WitnessChange) {
    let state = draft.state;
    let changed = match change {
        WitnessChange::Attend(plan) => state.case(&plan.id()).is_none().then(|| Case {
            plan: plan.clone(),
            pairing: plan.serial,
            verdict: Some(Verdict::Alone),
        }),
        WitnessChange::Open(id, pairing) => {
            let case = state.case(id).filter(|case| case.pairing < *pairing);
            case.map(|case| Case { pairing: *pairing, verdict: None, ..case.clone() })
        }
        WitnessChange::Decide(id, pairing, verdict) => {
            let case = state.case(id).filter(|it| it.pairing == *pairing && it.verdict.is_none());
            case.inspect(|case| {
                record(draft, &case.plan.terms, *pairing, PlanStep::Decided(*verdict));
            })
            .map(|case| Case { verdict: Some(*verdict), ..case.clone() })
        }
    };
    if let Some(case) = changed {
        draft.put(Row::Case(Arc::new(case)));
    }
}
