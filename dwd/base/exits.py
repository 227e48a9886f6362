"""Maps errors to the exit codes and messages of command-line tools."""

from enum import IntEnum

from dwd.base import errors
from dwd.base.escaping import escape_lines


class Exit(IntEnum):
    DONE = 0
    FAILED = 1
    USAGE = 2
    NOT_FOUND = 3
    SAFETY_REFUSED = 4
    UNAVAILABLE = 5
    OUTCOME_UNKNOWN = 6
    DENIED = 7
    CONFLICT = 8
    LOSS_RECOVERABLE = 10
    """This code and the next two are answers of `dwctl what-if`, not errors."""
    LOSS_UNKNOWN = 11
    LOSS_OF_DATA = 12


_BY_KIND: tuple[tuple[type[errors.DwError], Exit], ...] = (
    (errors.InvalidArgument, Exit.USAGE),
    (errors.NotFound, Exit.NOT_FOUND),
    (errors.SafetyRefused, Exit.SAFETY_REFUSED),
    (errors.Busy, Exit.UNAVAILABLE),
    (errors.Unavailable, Exit.UNAVAILABLE),
    (errors.DeadlineExceeded, Exit.UNAVAILABLE),
    (errors.NoSpace, Exit.UNAVAILABLE),
    (errors.OutcomeUnknown, Exit.OUTCOME_UNKNOWN),
    (errors.Unauthenticated, Exit.DENIED),
    (errors.PermissionDenied, Exit.DENIED),
    (errors.Conflict, Exit.CONFLICT),
    (errors.AlreadyExists, Exit.CONFLICT),
)


def exit_code(error: errors.DwError) -> Exit:
    """Returns the exit code for the error's class, or FAILED if that class has no specific code."""
    for kind, code in _BY_KIND:
        if isinstance(error, kind):
            return code
    return Exit.FAILED


def report(error: errors.DwError) -> str:
    """Formats an error for the terminal, with its message, code and hint. Every line ends with a newline."""
    first, *more = error.message.split("\n")
    colon = ":" if more and first.endswith(":") else ""
    lines = [f"error: {first.removesuffix(':') if colon else first} ({error.code}){colon}", *more]
    if error.hint:
        lines.append(f"  next: {error.hint}")
    return escape_lines("".join(f"{line}\n" for line in lines))
