//! Questions between the parties of a plan, and their answers. Each question may be repeated.
//!
//! New variants go to the end: the position is part of the encoding.

use bytes::Bytes;
use meridian_model::{ErrorCode, ServiceError};
use meridian_state::records::plans::{Plan, PlanId, SignedDecision, WatchPhase};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// No other request between Regions begins like this.
const PREFIX: &[u8] = b"\xfffailover 1\n";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Question {
    Standby(StandbyQuestion),
    Witness(WitnessQuestion),
    /// Version 0.4.0 asks every Region this before it stores a signed plan. The answer is `()`.
    Format,
}

/// A question of the owner to its standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StandbyQuestion {
    /// The answer is `()`.
    Plan(PlanRequest),
    /// The answer is an optional [`StandbyReport`], with the health of the standby.
    Heartbeat { serial: u64, echo: u64 },
    /// The answer is true if the standby confirms the messages up to `through`.
    Confirm { serial: u64, pairing: u64, through: u64 },
    /// Ends the plan, unless the standby has taken over. The answer is `()`.
    Dismiss { serial: u64, pairing: u64 },
    /// Ends the plan after a takeover, if the owner has only the roles with this sum left. The
    /// answer is true if it has ended.
    DismissAfterTakeover { serial: u64, sum: u64 },
}

/// A question to the witness.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum WitnessQuestion {
    /// From the owner. The answer is `()`.
    Plan(PlanRequest),
    /// From the owner or the standby. The answer is an optional [`WitnessReport`], with the health
    /// of the witness.
    Call(PeerCall),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PlanRequest {
    /// Changes nothing.
    Check(Plan),
    Store(Plan),
    /// The plan with this serial number has ended.
    Forget(u64),
}

/// A regular call of the witness. That of the owner opens its pairing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PeerCall {
    pub(crate) id: PlanId,
    pub(crate) pairing: u64,
    /// True if the caller wants to continue without the other party.
    pub(crate) wants_decision: bool,
    /// The token of the last answer, which makes the call of the owner a heartbeat.
    pub(crate) echo: Option<u64>,
}

/// The state of a standby that knows the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StandbyReport {
    pub(crate) token: u64,
    pub(crate) pairing: u64,
    pub(crate) phase: WatchPhase,
    pub(crate) has_unsettled_roles: bool,
    pub(crate) reaches_witness: bool,
    /// True if the standby requires a signature that the plan lacks.
    pub(crate) lacks_signature: bool,
}

impl StandbyReport {
    /// Returns whether the standby has taken over in this pairing.
    pub(crate) fn has_taken_over(&self, pairing: u64) -> bool {
        self.pairing == pairing
            && matches!(self.phase, WatchPhase::TakingOver(_) | WatchPhase::TookOver)
    }
}

/// The state of a witness that knows the plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WitnessReport {
    pub(crate) token: u64,
    /// The newest pairing that the owner has opened.
    pub(crate) pairing: u64,
    /// The decision about the pairing of the call.
    pub(crate) decision: Option<SignedDecision>,
}

pub(crate) fn encode(message: &impl Serialize) -> Bytes {
    postcard::to_extend(message, PREFIX.to_vec()).expect("postcard can encode all messages").into()
}

/// Returns `None` if the bytes are not of this protocol.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::from_bytes(bytes.strip_prefix(PREFIX)?).ok()
}

/// Returns a question, and the number that follows an owner's call of its witness: the last message
/// that the standby has acknowledged. Other questions end without it.
pub(crate) fn decode_question(bytes: &[u8]) -> Option<(Question, Option<u64>)> {
    decode(bytes).or_else(|| Some((decode(bytes)?, None)))
}

/// The encoded answer to a question, or its refusal.
pub(crate) type Answer = Result<Bytes, ServiceError>;

pub(crate) fn answer(content: &impl Serialize) -> Bytes {
    encode(&Ok::<_, ServiceError>(content))
}

/// Appends the health of the party as JSON.
pub(crate) fn answer_with_health(content: &impl Serialize, health: &impl Serialize) -> Bytes {
    let health = serde_json::to_vec(health).expect("JSON can encode the health of a party");
    [&answer(content)[..], &health].concat().into()
}

/// Returns the content of an answer and the health behind it; `None` if the bytes are not of this
/// protocol.
pub(crate) fn decode_with_health<T: DeserializeOwned, H: DeserializeOwned>(
    bytes: &[u8],
) -> Option<Result<(T, H), ServiceError>> {
    let (answer, rest): (Result<T, ServiceError>, _) =
        postcard::take_from_bytes(bytes.strip_prefix(PREFIX)?).ok()?;
    Some(match answer {
        Ok(content) => Ok((content, serde_json::from_slice(rest).ok()?)),
        Err(refusal) => Err(refusal),
    })
}

pub(crate) fn refusal(error: &ServiceError) -> Bytes {
    encode(&Err::<(), _>(error))
}

pub(crate) fn invalid(message: impl Into<String>) -> ServiceError {
    ServiceError::new(ErrorCode::Validation, message)
}

pub(crate) fn unavailable(message: impl Into<String>) -> ServiceError {
    ServiceError::new(ErrorCode::ServiceUnavailable, message)
}

#[cfg(test)]
mod tests {
    use meridian_fuzz_support::Campaign;
    use meridian_state::records::plans::Terms;

    use super::*;

    #[test]
    fn a_refusal_is_read_instead_of_any_answer() {
        let read = decode::<Result<Option<WitnessReport>, ServiceError>>;
        assert_eq!(read(&refusal(&invalid("no"))), Some(Err(invalid("no"))));
        assert_eq!(read(&answer(&None::<WitnessReport>)), Some(Ok(None)));
        assert_eq!(read(&[0]), None, "the answer of another protocol");
    }

    #[test]
    fn the_health_follows_an_answer_but_not_a_refusal() {
        let read = decode_with_health::<u64, String>;
        assert_eq!(read(&answer_with_health(&7_u64, &"well")), Some(Ok((7, "well".to_owned()))));
        assert_eq!(read(&refusal(&invalid("no"))), Some(Err(invalid("no"))));
        assert_eq!(read(&answer(&7_u64)), None);
    }

    #[test]
    fn a_number_may_follow_a_question() {
        let question = Question::Witness(WitnessQuestion::Plan(PlanRequest::Forget(1)));
        let with_number = encode(&(&question, Some(7_u64)));
        assert_eq!(decode_question(&with_number), Some((question.clone(), Some(7))));
        assert_eq!(decode_question(&encode(&question)), Some((question, None)));
    }

    #[test]
    fn hostile_questions_are_refused_or_can_be_sent_on() {
        let regions = ["us-east-1", "us-west-2", "eu-west-1"].map(|it| it.parse().unwrap());
        let plan =
            Plan { terms: Terms::ring(&regions, None, 15).remove(0), serial: 7, signed: None };
        let call = PeerCall { id: plan.id(), pairing: 8, wants_decision: true, echo: Some(1) };
        let questions = [
            Question::Witness(WitnessQuestion::Call(call)),
            Question::Standby(StandbyQuestion::Plan(PlanRequest::Store(plan))),
        ];
        Campaign::new("failover").inputs(questions.map(|it| encode(&it).to_vec())).run(|bytes| {
            if let Some(question) = decode::<Question>(bytes) {
                assert_eq!(decode(&encode(&question)), Some(question));
            }
        });
    }
}
