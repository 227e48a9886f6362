"""Counts an undo's outcomes, for its plan and its result."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from dwd.features.undo.decisions import ACTIONS, Decision, Outcome

EXAMPLES_MAX = 5
KEY_CHARACTERS_MAX = 60
_LABELS = {
    Outcome.RETURNS: ("return to an earlier version", "returned to an earlier version"),
    Outcome.FROM_TRASH: ("return from the trash", "returned from the trash"),
    Outcome.FROM_BACKUP: ("return from the backup", "returned from the backup"),
    Outcome.GOES: ("go", "went"),
    Outcome.EDITS_REVERTED: ("get their tags or ACL back", "got their tags or ACL back"),
    Outcome.EDITS_STAY: ("have edits that cannot be reverted, left alone",) * 2,
    Outcome.CHANGED_LATER: ("others changed afterwards, left alone",) * 2,
    Outcome.STAYS_DELETED: ("were also created after --since, left for `dwctl trash restore`",) * 2,
    Outcome.UNATTRIBUTED: ("cannot be attributed, left alone without --unattributed",) * 2,
    Outcome.UNRECOVERABLE: ("cannot be recovered, left alone",) * 2,
}
"""How a plan and a result describe each outcome."""


@dataclass(slots=True)
class Tally:
    """The number of keys with each outcome, and the first few of them."""

    counts: dict[Outcome, int] = field(default_factory=dict)
    examples: dict[Outcome, list[str]] = field(default_factory=dict)
    partial: int = 0
    """The number of written keys of which a destroyed version stays missing."""
    keeping_edits: int = 0
    """The number of keys of which an edit cannot be reverted."""

    @property
    def unresolved(self) -> int:
        """The number of keys that may stay damaged."""
        return self.counts.get(Outcome.UNATTRIBUTED, 0) + self.counts.get(Outcome.UNRECOVERABLE, 0) + self.partial

    @property
    def actions(self) -> int:
        """The number of keys that the undo writes."""
        return sum(self.counts.get(outcome, 0) for outcome in ACTIONS)

    def add(self, decisions: Iterable[Decision]) -> None:
        for decision in decisions:
            count = self.counts[decision.outcome] = self.counts.get(decision.outcome, 0) + 1
            if decision.is_partial and decision.outcome in ACTIONS:
                self.partial += 1
            if decision.keeps_edits:
                self.keeping_edits += 1
            if count <= EXAMPLES_MAX:
                self.examples.setdefault(decision.outcome, []).append(_quote_key(decision.key))

    def describe(self, *, names_keys: bool, is_done: bool = False) -> Iterator[str]:
        for outcome, (planned, done) in _LABELS.items():
            if count := self.counts.get(outcome):
                names = ", ".join(self.examples[outcome]) + (", ..." if count > EXAMPLES_MAX else "")
                yield f"keys that {done if is_done else planned}: {count:,}" + (f" ({names})" if names_keys else "")
        if self.partial:
            yield f"keys that still lack an older version, unattributed or unrecoverable: {self.partial:,}"


def _quote_key(key: str) -> str:
    quoted = repr(key)
    return quoted if len(quoted) <= KEY_CHARACTERS_MAX else f"{quoted[:KEY_CHARACTERS_MAX]}..."
