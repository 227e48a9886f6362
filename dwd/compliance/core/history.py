"""The history of checks over a period, as reports read it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Protocol

from dwd.base.compliance import CheckId, Scope, State


@dataclass(frozen=True, slots=True, kw_only=True)
class Span:
    """A time in which a check had one state for one reason. A `gap` is a time in which nobody looked."""

    from_ms: int
    to_ms: int
    state: State
    why: str
    gap: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Standing:
    """How a check stands now. `proof` says what its last self-test was refused, and `tested_ms` when."""

    check: CheckId
    scope: Scope
    state: State
    since_ms: int
    why: str = ""
    hint: str = ""
    proof: str = ""
    tested_ms: int = 0


class CheckHistory(Protocol):
    """A scope without a bucket stands for wherever the framework is enabled, and gets the worst state of those."""

    async def standings(self, scope: Scope) -> tuple[Standing, ...]:
        """Returns every check of the framework. Where that is not enabled, each is not assessed."""
        ...

    async def spans(self, scope: Scope, *, from_ms: int, to_ms: int) -> Mapping[CheckId, tuple[Span, ...]]:
        """Returns, for every check of the framework, spans that cover the period without holes, oldest first."""
        ...
