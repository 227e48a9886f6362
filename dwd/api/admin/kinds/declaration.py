"""Defines how to declare a kind of configuration or state, such as users. A `Feature` adds its kinds to `KINDS`.

The declarations are used for backups, for `dwctl apply` and to generate the manual. They also tell whether a rollback
to an earlier release is safe, and whether another region is ready for a failover.

Invariant: every table of the control Raft group, which holds the cluster-wide state, belongs to exactly one
declaration. So does every kind of record in that group's general-purpose `records` table.
"""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import field
from enum import Enum
from graphlib import TopologicalSorter
from typing import Protocol

from dwd.api.plugins.feature import ExtensionPoint
from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.meta.client import MetaClient
from dwd.meta.core.control.backup_rules import LeftOut, Saved
from dwd.net.keys.keyring import Keyring
from dwd.runtime import lazy


class Replication(Enum):
    """Whether a kind of configuration is replicated to other regions. The manual shows these values."""

    NONE = "no"
    ALL_REGIONS = "yes"


class StoredState(Protocol):
    """What a rollback check can read."""

    @property
    def meta(self) -> MetaClient:
        """The client for the metadata Raft groups."""
        ...

    @property
    def ring(self) -> Keyring:
        """The keyring that decrypts stored secrets."""
        ...

    @property
    def clock(self) -> Clock: ...
    def deadline(self) -> float:
        """Returns the monotonic deadline for a metadata read that starts now."""
        ...


@frozen
class RollbackCheck:
    """A check for stored state that releases before `version` would misread.

    `find` returns the names of the affected items. While there are any, a rollback to such a release is refused.
    """

    version: int
    when: str
    """The condition in a few words, for the manual."""
    find: Callable[[StoredState], Awaitable[list[str]]]
    message: str
    """The error message, in which `{}` stands for the names that `find` returns."""
    hint: str = ""
    only_warns: bool = False
    """Whether the rollback is still allowed, with the message shown as a warning in the rollback's plan."""


@frozen
class Kind:
    """Declares one kind of configuration or state, and how backups, replication and rollbacks treat it."""

    name: str
    """The kind's name. If the kind has a handler, this also names its section in a configuration file."""
    title: str = ""
    """The kind's title in the manual. Internal state has none, and is not listed there."""
    tables: Mapping[str, Saved | LeftOut] = field(default_factory=dict)
    records: Mapping[str, Saved | LeftOut] = field(default_factory=dict)
    stored_with: str = ""
    """The name of another kind, if this kind is stored in that kind's tables or records."""
    note: str = ""
    """A remark for the manual on exceptions to how the kind is backed up or replicated."""
    replication: Replication = Replication.NONE
    rollback_checks: tuple[RollbackCheck, ...] = ()
    handler: str = ""
    """The import path of the `Handler` subclass for this kind. Configuration files support only kinds with one."""
    after: tuple[str, ...] = ()
    """The kinds that this kind depends on. Their entries are applied before this kind's, and deleted after them."""


KINDS: ExtensionPoint[tuple[Kind, ...]] = ExtensionPoint()


def list_kinds() -> list[Kind]:
    """Returns all kinds in dependency order. Raises Unavailable.

    The modules that declare the kinds are imported on the calling thread.
    """
    kinds = {kind.name: kind for declared in KINDS.load_all() for kind in declared}
    order = TopologicalSorter({name: kind.after for name, kind in kinds.items()}).static_order()
    return [kinds[name] for name in order if name in kinds]


async def load_kinds() -> list[Kind]:
    """Returns all kinds in dependency order, like `list_kinds`, but does not block the event loop while importing."""
    for extension in KINDS.registered:
        await lazy.load(extension.reference)
    return list_kinds()
