"""The answer to the question "what if this is lost?"."""

from collections.abc import Iterable
from enum import StrEnum

from dwd.base.frozen import frozen


class Outcome(StrEnum):
    """What a loss leads to, from best to worst."""

    SERVES = "serves"
    """Reads and writes continue without an operator."""
    RECOVERABLE = "recoverable"
    """Some requests fail until an operator runs the commands of the verdict. No stored object is lost."""
    UNKNOWN = "unknown"
    """A fact that the answer depends on is stale, or was not compared. The real outcome can be any other one."""
    LOST = "lost"
    """Stored data is lost, unless a backup or another region has it."""


class Need(StrEnum):
    """Something that requests need."""

    NODES = "nodes"
    METADATA = "metadata"
    KEYS = "keys"
    FRAGMENTS = "fragments"
    WRITES = "writes"
    """Enough devices with free space for new objects."""
    REGIONS = "regions"
    REPLICATION = "replication"
    """A node at which the other regions reach this one."""


@frozen
class Finding:
    """One reason why a loss is not harmless. `commands` restore the service, and must run in order."""

    outcome: Outcome
    need: Need
    text: str
    commands: tuple[str, ...] = ()


@frozen
class Verdict:
    """All findings about one loss, in the order in which their commands must run.

    `notes` add facts that do not change the outcome, such as what else fails with a disk. `access` are the commands
    that replace a lost operator directory.
    """

    findings: tuple[Finding, ...] = ()
    notes: tuple[str, ...] = ()
    access: tuple[str, ...] = ()

    @property
    def outcome(self) -> Outcome:
        return find_worst(finding.outcome for finding in self.findings)

    @property
    def reason(self) -> str:
        """The text of the first finding that decides the outcome, or an empty string."""
        outcome = self.outcome
        return next((finding.text for finding in self.findings if finding.outcome is outcome), "")

    @property
    def commands(self) -> tuple[str, ...]:
        """The commands of all findings, each once. `access` comes before the first one that needs an operator."""
        commands = tuple(dict.fromkeys(command for finding in self.findings for command in finding.commands))
        for position, command in enumerate(commands):
            if command.startswith("dwctl "):
                return (*commands[:position], *self.access, *commands[position:])
        return commands

    @property
    def reads_continue(self) -> bool:
        """Whether every stored object stays readable without an operator."""
        spared = {Need.WRITES, Need.REPLICATION}
        return all(finding.need in spared or finding.outcome is Outcome.SERVES for finding in self.findings)


_RANKS = {outcome: rank for rank, outcome in enumerate(Outcome)}


def rank_outcome(outcome: Outcome) -> int:
    """Returns a sort key that is greater for a worse outcome."""
    return _RANKS[outcome]


def find_worst(outcomes: Iterable[Outcome]) -> Outcome:
    """Returns the worst of the outcomes, or SERVES if there is none."""
    return max(outcomes, key=rank_outcome, default=Outcome.SERVES)
