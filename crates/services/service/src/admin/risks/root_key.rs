//! Risks in the way that the nodes store the root key.

use meridian_consensus::SlotFacts;

use super::Situation;

pub(super) fn unreadable(situation: &Situation<'_>) -> Option<String> {
    let nodes = nodes_with_slots(situation, |slots| slots.count == 0)?;
    Some(format!(
        "the root key file on {nodes} cannot be read or has another key, so a restart would fail"
    ))
}

pub(super) fn one_slot(situation: &Situation<'_>) -> Option<String> {
    // Another slot is no remedy for a root key in plaintext, which is a risk of its own.
    let nodes = nodes_with_slots(situation, |slots| slots.independent == 1 && !slots.is_clear)?;
    Some(format!(
        "the root key on {nodes} has only one slot that can be opened after all nodes have \
         stopped; add another with `meridian deployment slot add`"
    ))
}

pub(super) fn dependent_slots(situation: &Situation<'_>) -> Option<String> {
    let nodes = nodes_with_slots(situation, |slots| slots.count > 0 && slots.independent == 0)?;
    Some(format!(
        "every root key slot on {nodes} may depend on this cluster, so you would lose all keys if \
         all nodes stopped; add a passphrase or shares with `meridian deployment slot add`"
    ))
}

pub(super) fn in_plaintext(situation: &Situation<'_>) -> Option<String> {
    let nodes = nodes_with_slots(situation, |slots| slots.is_clear)?;
    Some(format!(
        "the root key on {nodes} is stored in plaintext, so a copy of a disk reveals all keys; run \
         `meridian deployment seal --directory DIR --passphrase-file FILE`, and copy the files \
         that it names to the nodes"
    ))
}

fn nodes_with_slots(
    situation: &Situation<'_>,
    applies: impl Fn(SlotFacts) -> bool,
) -> Option<String> {
    situation.nodes_with(|facts| facts.slots.is_some_and(&applies))
}
