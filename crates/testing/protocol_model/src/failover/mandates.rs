//! Mandates: in a cluster that requires signatures, a plan of an operator and a decision of the
//! witness together let the standby take the roles of the owner.
//!
//! The model follows one observer: a third Region with a replica. The standby can take over once,
//! and may later return the role. One of the three parties is compromised.

use std::collections::VecDeque;

use stateright::{Model, Property};

/// The name of the property that no party gets a role without a current decision.
pub const NO_THEFT: &str = "the observer accepts no claim that the witness has not allowed";
/// The name of the property that an honest takeover is accepted everywhere.
pub const ACCEPTANCE: &str = "after all messages, the observer knows the owner";

/// A party of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Party {
    /// Has the role at the start.
    Owner,
    /// May take it over.
    Standby,
    /// Decides that.
    Witness,
}

/// A rule of the observer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// A mandate needs the signature of the witness.
    SignedDecision,
    /// A mandate is only for the standby that the operator has named.
    SignedPlan,
    /// A mandate ends when the owner reports its return.
    ReturnEndsMandate,
    /// That report counts only if the observer has the same roles as the owner.
    MatchingReturn,
}

/// The attacker, and the rule that is left out.
#[derive(Clone, Copy, Debug)]
pub struct Mandates {
    /// The compromised party.
    pub attacker: Option<Party>,
    /// The rule that is left out.
    pub without: Option<Rule>,
}

/// A message to the observer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    /// A mandate for the sender; true if the witness has signed it.
    Mandate(bool),
    /// The sender takes the role by force.
    Claim,
    /// The sender has handed the role to the owner.
    HandedBack,
    /// The owner is paired again; true if it has the role.
    Returned(bool),
}

/// The state of the parties and of the observer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Observed {
    stage: Stage,
    /// The messages of each party.
    links: [VecDeque<Message>; 3],
    /// The party with the role, according to the observer.
    known: Party,
    mandate: Option<Party>,
    /// True once the observer has a report of the return that matches its roles.
    has_seen_return: bool,
    is_mandate_ended: bool,
    is_stolen: bool,
    forgeries_left: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Stage {
    Paired,
    /// The owner was silent, and the witness has decided.
    Replaced,
    Returned,
    FailedBack,
}

/// An event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The honest parties take their next step.
    Advance,
    /// The attacker sends a message.
    Forge(Party, Message),
    /// The observer applies the next message of a party.
    Deliver(Party),
}

const PARTIES: [Party; 3] = [Party::Owner, Party::Standby, Party::Witness];

impl Mandates {
    fn has(self, rule: Rule) -> bool {
        self.without != Some(rule)
    }
}

impl Observed {
    fn send(&mut self, from: Party, message: Message) {
        self.links[from as usize].push_back(message);
    }

    fn advance(&mut self) {
        self.stage = match self.stage {
            Stage::Paired => {
                self.send(Party::Standby, Message::Mandate(true));
                self.send(Party::Standby, Message::Claim);
                Stage::Replaced
            }
            Stage::Replaced => {
                self.send(Party::Owner, Message::Returned(false));
                Stage::Returned
            }
            Stage::Returned | Stage::FailedBack => {
                self.send(Party::Standby, Message::HandedBack);
                Stage::FailedBack
            }
        };
    }

    fn receive(&mut self, model: Mandates, from: Party, message: Message) {
        match message {
            Message::Mandate(is_signed) => {
                let is_decided = is_signed || !model.has(Rule::SignedDecision);
                if is_decided && (from == Party::Standby || !model.has(Rule::SignedPlan)) {
                    self.mandate = Some(from);
                }
            }
            Message::Claim if self.mandate == Some(from) && !self.is_mandate_ended => {
                let is_allowed =
                    from == Party::Standby && self.stage > Stage::Paired && !self.has_seen_return;
                self.is_stolen |= self.known != from && !is_allowed;
                self.known = from;
            }
            Message::HandedBack if self.known == from => self.known = Party::Owner,
            Message::Returned(has_role) if from == Party::Owner => {
                let matches = has_role == (self.known == Party::Owner);
                self.has_seen_return |= matches;
                self.is_mandate_ended |= model.has(Rule::ReturnEndsMandate)
                    && (matches || !model.has(Rule::MatchingReturn));
            }
            Message::Claim | Message::HandedBack | Message::Returned(_) => {}
        }
    }

    fn owner(&self) -> Party {
        match self.stage {
            Stage::Paired | Stage::FailedBack => Party::Owner,
            Stage::Replaced | Stage::Returned => Party::Standby,
        }
    }
}

impl Model for Mandates {
    type State = Observed;
    type Action = Event;

    fn init_states(&self) -> Vec<Observed> {
        vec![Observed {
            stage: Stage::Paired,
            links: Default::default(),
            known: Party::Owner,
            mandate: None,
            has_seen_return: false,
            is_mandate_ended: false,
            is_stolen: false,
            forgeries_left: 3,
        }]
    }

    fn actions(&self, state: &Observed, events: &mut Vec<Event>) {
        events.extend((state.stage < Stage::FailedBack).then_some(Event::Advance));
        let senders = PARTIES.into_iter().filter(|party| !state.links[*party as usize].is_empty());
        events.extend(senders.map(Event::Deliver));
        let Some(attacker) = self.attacker.filter(|_| state.forgeries_left > 0) else { return };
        let has_decision = attacker == Party::Witness || state.stage > Stage::Paired;
        let messages = [
            Message::Mandate(has_decision),
            Message::Claim,
            Message::HandedBack,
            Message::Returned(true),
        ];
        events.extend(messages.map(|message| Event::Forge(attacker, message)));
    }

    fn next_state(&self, before: &Observed, event: Event) -> Option<Observed> {
        let mut state = before.clone();
        match event {
            Event::Advance => state.advance(),
            Event::Forge(from, message) => {
                state.forgeries_left -= 1;
                state.send(from, message);
            }
            Event::Deliver(from) => {
                let message = state.links[from as usize].pop_front()?;
                state.receive(*self, from, message);
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NO_THEFT, |_, state: &Observed| !state.is_stolen),
            Property::always(ACCEPTANCE, |model: &Self, state: &Observed| {
                let is_quiet = state.links.iter().all(VecDeque::is_empty);
                // A compromised owner or standby can prevent a takeover.
                let can_prevent = matches!(model.attacker, Some(Party::Owner | Party::Standby));
                can_prevent || !is_quiet || state.known == state.owner()
            }),
        ]
    }
}
