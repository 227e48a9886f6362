"""What the options that all verbs share say about this run of dwctl.

`dwctl.cmdline.shared` sets it around a verb. The sink, the client and the follower of jobs read it, so that no verb
has to pass these options on.

Hazard: it is a global and no context variable, because a thread that a verb starts must see a dry run too.
"""

from __future__ import annotations

import math
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import StrEnum


class Form(StrEnum):
    """How answers are printed."""

    PEOPLE = "people"
    JSON = "json"
    YAML = "yaml"
    CSV = "csv"
    QUIET = "quiet"


@dataclass(slots=True, kw_only=True, eq=False)
class Invocation:
    """The shared options of one command line, and what has come of them so far."""

    form: Form = Form.PEOPLE
    raw_csv: bool = False
    """A program reads the CSV, so cells that begin like formulas stay as they are."""
    dry_run: bool = False
    """The verb has no dry run of its own, and is to stop before its first change."""
    plan: str = ""
    """The hash or the file of the only plan that may be started."""
    timeout_seconds: float = math.inf
    upgrading: bool = False
    """The verb is one of `dwctl upgrade`, which expects nodes of an earlier release."""
    plan_matched: bool = False
    """A job's plan was found to be the one that `plan` names. Until then nothing may be changed."""
    csv_header: list[str] = field(default_factory=list)
    """The header that was printed last. A verb that prints row after row does not repeat it."""
    warned: set[str] = field(default_factory=set)
    """What was said of the nodes' releases. A verb that connects again and again says each thing once."""

    def deadline(self, otherwise_seconds: float = math.inf) -> float:
        """Returns when a wait that begins now is given up, by the monotonic clock."""
        return time.monotonic() + (otherwise_seconds if math.isinf(self.timeout_seconds) else self.timeout_seconds)


_running: list[Invocation] = []


def current() -> Invocation:
    """Returns the invocation that runs, or the defaults outside of a verb."""
    return _running[-1] if _running else Invocation()


@contextmanager
def invoked(invocation: Invocation) -> Iterator[None]:
    _running.append(invocation)
    try:
        yield
    finally:
        _running.remove(invocation)
