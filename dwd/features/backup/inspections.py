"""Holds what a node last saw of each policy's newest backup on its target.

The results stay in memory, so an inspection writes to neither the control group nor the repository.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId


class Condition(StrEnum):
    INTACT = "intact"
    UNREACHABLE = "unreachable"
    """The target did not answer, or refused the request."""
    ABSENT = "absent"
    """The location holds no repository, or another one."""
    DAMAGED = "damaged"


@frozen
class Inspection:
    """The result of comparing one backup and its archive with the target. It began at `unix_ms`."""

    repo: str
    backup: int
    unix_ms: int
    condition: Condition = Condition.INTACT
    problem: str = ""
    file: str = ""
    """The file that was last found damaged. The next inspection checks it again."""
    reached: int = 0
    """The latest timestamp that was found restorable, or 0."""
    whole_unix_ms: int = 0
    """When the last inspection began that listed the whole archive."""
    whole_seconds: float = 0.0
    """How long that inspection took."""

    @property
    def is_lost(self) -> bool:
        """Whether the target answered, and lacks something that the cluster wrote."""
        return self.condition in {Condition.ABSENT, Condition.DAMAGED}


@dataclass(slots=True)
class Inspections:
    """One node's inspections, by policy."""

    ask_node: Callable[[NodeId, str], Awaitable[Inspection | None]] | None = None
    """Has another node inspect a policy's backup. Raises DwError."""
    latest: dict[str, Inspection] = field(default_factory=dict)
    running: dict[tuple[str, str], asyncio.Task[Inspection]] = field(default_factory=dict)
    """The running task of each policy and occasion."""

    def find(self, policy: str, repo: str, backup: int) -> Inspection | None:
        """Returns the policy's last inspection, unless it concerns another backup."""
        inspection = self.latest.get(policy)
        return inspection if inspection and (inspection.repo, inspection.backup) == (repo, backup) else None
