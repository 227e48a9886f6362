"""Declares a setting, and resolves it: default < tier < cluster < bucket, node or region.

Invariants: resolving never fails. A value that cannot be read, perhaps a newer daemon's, counts as not set.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Generic, Protocol, TypeVar

from dwd.base.errors import InvalidArgument, InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, RegionId
from dwd.base.policy import TIERS, Tier
from dwd.base.settings.keys import CLUSTER, Scope
from dwd.base.settings.keys import Level as Level  # noqa: PLC0414 - a declaration names it
from dwd.base.settings.kinds import Kind, OneOf

BAD_VALUE = "settings.bad_value"

T = TypeVar("T")


class Stored(Protocol):
    """What operators have set. The `Topology` of control is one."""

    def setting(self, name: str) -> str:
        """Returns the text under a key; it is empty where nothing is set."""
        ...


@frozen
class Layer(Generic[T]):
    """The value that one level gives. `key` is empty for the default and the tier, which control does not keep."""

    level: Level
    value: T
    key: str = ""


@frozen(kw_only=False)
class Values:
    """Resolves any setting for one scope. Rules between settings look through it."""

    stored: Stored
    scope: Scope = CLUSTER

    def __getitem__(self, setting: Setting[T]) -> T:
        return setting.resolve(self.stored, self.scope).value


Rule = Callable[[Values], str]
"""Returns a clause that says what is wrong, or nothing."""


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
    """NODE, BUCKET or REGION, where one of those may have a value of its own."""
    contradiction: Rule | None = None
    """Says why the value does not fit other settings. No change that brings this about is accepted."""
    ineffective: Rule | None = None
    """Says why the value does nothing while other settings are as they are. Setting it then is refused."""
    danger: Rule | None = None
    """Says what the value does that no rollback takes back. An operator is asked before it comes to hold."""
    portable: bool = True
    """The cluster's value means the same in another cluster, so backups hold it."""
    former_default: tuple[int, T] | None = None
    """An active version, and what the default means below it. Finalizing stores that value, so clusters keep it."""

    def __post_init__(self) -> None:
        for value in (self.default, *self.tiers.values()):
            if self._read(self.kind.store(value)) != (value,):
                raise InvariantViolation(f"{self.name} does not allow its own default {value!r}")

    def of(self, stored: Stored, *, node: NodeId | None = None, bucket: str = "", region: RegionId | None = None) -> T:
        """Returns the value that holds for the node, the bucket or the region; without one, for the cluster."""
        return self.resolve(stored, Scope(node=node, bucket=bucket, region=region) if self.per else CLUSTER).value

    def find_former_default(self, stored: Stored, active_version: int) -> T | None:
        """Returns the former default if it applies: the version is older, and no other value was chosen."""
        if self.former_default is None or self.of(stored) != self.default:
            return None
        changed_at, value = self.former_default
        return value if active_version < changed_at else None

    def resolve(self, stored: Stored, scope: Scope = CLUSTER) -> Layer[T]:
        """Returns the value that holds, and where it comes from."""
        return next(self.layers(stored, scope))

    def layers(self, stored: Stored, scope: Scope = CLUSTER) -> Iterator[Layer[T]]:
        """Yields every level that gives a value, the one that holds first."""
        if self.per and (own := scope.suffix(self.per)):
            for value in self._read(stored.setting(self.name + own)):
                yield Layer(level=self.per, value=value, key=self.name + own)
        for value in self._read(stored.setting(self.name)):
            yield Layer(level=Level.CLUSTER, value=value, key=self.name)
        if self.tiers and (tier := TIER.of(stored)) in self.tiers:
            yield Layer(level=Level.TIER, value=self.tiers[tier])
        yield Layer(level=Level.DEFAULT, value=self.default)

    def key(self, *, node: NodeId | None = None, bucket: str = "", region: RegionId | None = None) -> str:
        """Returns the key of the value of the node, the bucket or the region; without one, of the cluster."""
        return self.key_in(Scope(node=node, bucket=bucket, region=region))

    def key_in(self, scope: Scope) -> str:
        """Does what `key` does, for a scope."""
        return self.name + scope.suffix(self.per)

    def parse(self, text: str, *, code: str = BAD_VALUE) -> T:
        """Reads what an operator wrote. Raises InvalidArgument with `code`."""
        try:
            return self.kind.parse(text.strip())
        except (InvalidArgument, ValueError) as error:
            message = f"{text[:40]!r} is not a valid value for {self.name}"
            if isinstance(error, InvalidArgument):
                message += f": {error.message}"
            raise InvalidArgument(code, message, hint=f"allowed: {self.kind.allowed}") from None

    def shown(self, text: str) -> str:
        """Returns a stored text as people read it, or as it is where it cannot be read."""
        return next((self.kind.show(value) for value in self._read(text)), text)

    def _read(self, text: str) -> tuple[T, ...]:
        """Returns the value alone in a tuple, or an empty tuple where there is none: None can be a value."""
        try:
            return (self.kind.parse(text),) if text else ()
        except (InvalidArgument, ValueError):
            return ()


AnySetting = Setting[Any]

TIER = Setting(
    name="blocks.tier",
    kind=OneOf(TIERS),
    default=Tier.SMB,
    affects=(
        "The customer tier sets the defaults of other settings. It also sets how many failures new objects "
        "survive in buckets that use profile auto and have no tier of their own. Existing objects are "
        "converted if they gain protection."
    ),
)
