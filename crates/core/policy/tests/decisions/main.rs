//! Tests of decisions: documented examples, and agreement with a second evaluator.

mod agreement;
mod examples_of_conditions;
mod policies_of_the_guide;
