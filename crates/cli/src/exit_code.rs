//! The rule for exit codes.
//!
//! A command exits with 0 only if it did what was asked, or if its answer is yes. 1 means that it
//! has failed or done only a part, and 2 that the command line is invalid.

use crate::output::Output;

/// The command has worked, but its answer is no, or it can't tell.
const ANSWER_IS_NO: u8 = 3;

/// Returns the output of a command that answers a question, such as whether a key is ready.
pub(crate) fn answer(output: Output, is_yes: bool) -> Output {
    if is_yes { output } else { output.with_exit_code(ANSWER_IS_NO) }
}
