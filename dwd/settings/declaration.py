"""Declares a setting, and resolves it: default < tier < cluster < bucket or node.

Control keeps what operators set as text, under a key:

    heal.pace                    for the cluster
    heal.pace@node/1f03…         for one node, by its id
    survival.goal@bucket/photos  for one bucket

Invariants: resolving never fails. A value that cannot be read, perhaps a newer daemon's, counts as not set.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Generic, Protocol, TypeVar

from dwd.base.errors import InvalidArgument, InvariantViolation
from dwd.base.ids import NodeId, hex_id
from dwd.base.policy import TIERS, Tier
from dwd.settings.kinds import UNREADABLE, Kind, OneOf

T = TypeVar("T")


class Stored(Protocol):
    """What operators have set. The `Topology` of control is one."""

    def setting(self, name: str) -> str:
        """Returns the text under a key; it is empty where nothing is set."""
        ...


class Level(StrEnum):
    """Where a value comes from. A later one overrides an earlier one."""

    DEFAULT = "default"
    TIER = "tier"
    CLUSTER = "cluster"
    BUCKET = "bucket"
    NODE = "node"


@dataclass(frozen=True, slots=True, kw_only=True)
class Layer(Generic[T]):
    """The value that one level gives. `key` is empty for the default and the tier, which control does not keep."""

    level: Level
    value: T
    key: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Values:
    """Resolves any setting for one node or bucket, or for the cluster. Rules between settings look through it."""

    stored: Stored
    node: NodeId | None = None
    bucket: str = ""

    def __getitem__(self, setting: Setting[T]) -> T:
        return setting.of(self.stored, node=self.node, bucket=self.bucket)


Rule = Callable[[Values], str]
"""Returns a sentence that says what is wrong, or nothing."""


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Setting(Generic[T]):
    """One setting of the cluster. Raises InvariantViolation where a default is out of its own bounds."""

    name: str
    kind: Kind[T]
    default: T
    affects: str
    """Whole sentences for operators: what the value decides, and from when on."""
    tiers: Mapping[Tier, T] = field(default_factory=dict)
    """The tiers that call for something else than the default."""
    per: Level | None = None
    """NODE or BUCKET, where one of those may have a value of its own."""
    contradiction: Rule | None = None
    """Says why the value does not fit other settings. No change that brings this about is accepted."""
    ineffective: Rule | None = None
    """Says why the value does nothing while other settings are as they are. Setting it then is refused."""

    def __post_init__(self) -> None:
        for value in (self.default, *self.tiers.values()):
            if self.read(self.kind.store(value)) != (value,):
                raise InvariantViolation(f"{self.name} does not allow its own default {value!r}")

    def of(self, stored: Stored, *, node: NodeId | None = None, bucket: str = "") -> T:
        """Returns the value that holds for the node or the bucket; without one, for the cluster."""
        return next(self.layers(stored, node=node, bucket=bucket)).value

    def layers(self, stored: Stored, *, node: NodeId | None = None, bucket: str = "") -> Iterator[Layer[T]]:
        """Yields every level that gives a value, the one that holds first."""
        own = self.key(node=node, bucket=bucket)
        keys = {own: self.per} if self.per and own != self.name else {}
        for key, level in (keys | {self.name: Level.CLUSTER}).items():
            for value in self.read(stored.setting(key)):
                yield Layer(level=level, value=value, key=key)
        if self.tiers and (tier := TIER.of(stored)) in self.tiers:
            yield Layer(level=Level.TIER, value=self.tiers[tier])
        yield Layer(level=Level.DEFAULT, value=self.default)

    def key(self, *, node: NodeId | None = None, bucket: str = "") -> str:
        """Returns the key of the most specific value that this setting can have for the node or the bucket."""
        if self.per is Level.NODE and node is not None:
            return self.name + owner_suffix(Level.NODE, hex_id(node))
        if self.per is Level.BUCKET and bucket:
            return self.name + owner_suffix(Level.BUCKET, bucket)
        return self.name

    def parse(self, text: str) -> T:
        """Reads what an operator wrote. Raises InvalidArgument settings.bad_value."""
        for value in self.read(text.strip()):
            return value
        raise InvalidArgument(
            "settings.bad_value", f"{text[:40]!r} is no value of {self.name}", hint=f"it takes {self.kind.allowed}"
        )

    def read(self, text: str) -> tuple[T, ...]:
        """Returns the value alone in a tuple, or an empty tuple where there is none: None can be a value."""
        try:
            return (self.kind.parse(text),) if text else ()
        except UNREADABLE:
            return ()


AnySetting = Setting[Any]


def owner_suffix(level: Level, owner: str) -> str:
    """Returns how the keys of one node's or one bucket's own values end."""
    return f"@{level}/{owner}"


TIER = Setting(
    name="blocks.tier",
    kind=OneOf(TIERS),
    default=Tier.SMB,
    affects="The customer tier gives other settings their defaults. It also decides how many losses new objects "
    "survive in buckets whose profile is auto and that name no tier. Stored objects stay as they are.",
)
