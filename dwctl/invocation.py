"""Holds the global options of the running command.

`dwctl.cmdline.shared` sets them while a command runs. Output, client and job code read them here, so commands need not
pass them on.

Hazard: the options must stay in a global variable. New threads do not inherit a context variable, so a command's
threads would miss --dry-run and make real changes.
"""

import math
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import StrEnum


class Form(StrEnum):
    """The output format."""

    PEOPLE = "people"
    JSON = "json"
    YAML = "yaml"
    CSV = "csv"
    QUIET = "quiet"


@dataclass(slots=True, kw_only=True, eq=False)
class Invocation:
    """The global options of one command line, and the state collected while it runs."""

    form: Form = Form.PEOPLE
    raw_csv: bool = False
    """Whether CSV cells that look like spreadsheet formulas are left unescaped, for programs to read."""
    dry_run: bool = False
    """Whether to stop before the first change. It applies to commands without their own dry run."""
    own_dry_run: bool = False
    """Whether --dry-run was given to a command that has its own dry run."""
    plan: str = ""
    """The value of --plan: the hash or file of a job plan. If set, a job may start only with that plan."""
    timeout_seconds: float = math.inf
    upgrading: bool = False
    """Whether this is a `dwctl upgrade` command, which expects nodes of an earlier release."""
    plan_matched: bool = False
    """Whether the command has verified that its job's plan is the one given with --plan.

    If --plan was given, the command may send no change until this is true.
    """
    csv_header: list[str] = field(default_factory=list)
    """The last CSV header printed, so that streamed rows do not repeat it."""
    warned: set[str] = field(default_factory=set)
    """The warnings about node releases that were already printed, so that reconnecting does not repeat them."""
    name_store: Callable[[], str] = str
    """Returns the name of the store that the command acts on, for prompts. It is empty for a local command."""

    @property
    def may_save_context(self) -> bool:
        return not (self.dry_run or self.own_dry_run)

    def deadline(self, otherwise_seconds: float = math.inf) -> float:
        """Returns the monotonic deadline for a wait that starts now, using --timeout if it was given."""
        return time.monotonic() + (otherwise_seconds if math.isinf(self.timeout_seconds) else self.timeout_seconds)


_running: list[Invocation] = []


def current_invocation() -> Invocation:
    """Returns the current invocation, or the defaults if no command is running."""
    return _running[-1] if _running else Invocation()


@contextmanager
def use_invocation(invocation: Invocation) -> Iterator[None]:
    _running.append(invocation)
    try:
        yield
    finally:
        _running.remove(invocation)
