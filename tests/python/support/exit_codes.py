"""The exit codes that tests accept from a command whose output they read."""

from collections.abc import Iterable

ANSWER_IS_NO = 3
# Commands that print a result whatever their answer is. operations/test_exit_codes.py tests their codes.
QUESTIONS = {"status", "check", "simulate", "lost-changes", "enable"}


def accepted_codes(arguments: Iterable[object], fails: str | None) -> set[int]:
    if fails is not None:
        return {1}
    return {0} if QUESTIONS.isdisjoint(arguments) else {0, ANSWER_IS_NO}
