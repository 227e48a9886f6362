"""Defines `Setting`, which declares a setting and resolves its effective value.

A value can come from several levels, each of which overrides the one before. They are the setting's default, the
default of the cluster's customer tier, the cluster-wide value, and the value for one bucket, node or region.

Invariant: resolving never fails. An unparsable value, perhaps written by a newer daemon, counts as not set.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol

from dwd.base.errors import InvalidArgument, InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, RegionId
from dwd.base.policy import TIERS, Tier
from dwd.base.settings.keys import CLUSTER, Scope
from dwd.base.settings.keys import Level as Level  # noqa: PLC0414 - a declaration names it
from dwd.base.settings.kinds import Kind, OneOf

BAD_VALUE = "settings.bad_value"


class Stored(Protocol):
    """A source of the values that operators have set, such as `Topology`, the snapshot of cluster-wide state."""

    def setting(self, name: str) -> str:
        """Returns the stored text of the setting with this key, or "" if it is not set."""
        ...


@frozen
class Layer[T]:
    """A setting's value at one level. `key` is empty for the default and tier levels, which are not stored."""

    level: Level
    value: T
    key: str = ""


@frozen(kw_only=False)
class Values:
    """Resolves any setting for one node, bucket or region, or for the cluster. A `Rule` reads settings through it."""

    stored: Stored
    scope: Scope = CLUSTER

    def __getitem__[T](self, setting: Setting[T]) -> T:
        return setting.resolve(self.stored, self.scope).value


Rule = Callable[[Values], str]
"""A function that validates a combination of settings.

It returns a clause that describes the problem, or an empty string if there is no problem.
"""


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Setting[T]:
    """The declaration of a cluster setting. Raises InvariantViolation if a default is not an allowed value."""

    name: str
    kind: Kind[T]
    default: T
    affects: str
    """Describes to operators, in whole sentences, what the setting controls and when a change takes effect."""
    tiers: Mapping[Tier, T] = field(default_factory=dict)
    """The defaults for specific customer tiers, which override `default`."""
    per: Level | None = None
    """The level that may override the cluster's value: NODE, BUCKET or REGION."""
    contradiction: Rule | None = None
    """A rule that explains a conflict with other settings. A change that causes a conflict is rejected."""
    ineffective: Rule | None = None
    """A rule that explains why other settings make this setting ineffective. Setting a value is then rejected."""
    danger: Rule | None = None
    """A rule that describes a value's irreversible effects. The operator must confirm them before the change."""
    portable: bool = True
    """Whether the cluster-level value is meaningful in another cluster, and so is included in backups."""
    is_in_node_file: bool = False
    """Whether dwd.toml has a key of this name, which overrides the cluster's value on that node."""
    since: int = 0
    """The gate (`dwd.base.gates`) of the release that added the setting, or 0 if the previous release has it.

    That release would ignore a value. So it is refused below this active version, and blocks a rollback below it.
    """

    def __post_init__(self) -> None:
        for value in (self.default, *self.tiers.values()):
            if self._read(self.kind.store(value)) != (value,):
                raise InvariantViolation(f"{self.name} does not allow its own default {value!r}")

    def effective_value(
        self, stored: Stored, *, node: NodeId | None = None, bucket: str = "", region: RegionId | None = None
    ) -> T:
        """Returns the effective value for the given node, bucket or region, or else for the cluster."""
        return self.resolve(stored, Scope(node=node, bucket=bucket, region=region) if self.per else CLUSTER).value

    def needed_version(self, text: str) -> int:
        """Returns the lowest active version at which this text may be stored. Unsetting is always allowed."""
        return self.since if text else 0

    def resolve(self, stored: Stored, scope: Scope = CLUSTER) -> Layer[T]:
        """Returns the effective value and the level that it comes from."""
        return next(self.layers(stored, scope))

    def layers(self, stored: Stored, scope: Scope = CLUSTER) -> Iterator[Layer[T]]:
        """Yields every level that provides a value, highest precedence first."""
        if self.per and (suffix := scope.suffix(self.per)):
            for value in self._read(stored.setting(self.name + suffix)):
                yield Layer(level=self.per, value=value, key=self.name + suffix)
        for value in self._read(stored.setting(self.name)):
            yield Layer(level=Level.CLUSTER, value=value, key=self.name)
        if self.tiers and (tier := TIER.effective_value(stored)) in self.tiers:
            yield Layer(level=Level.TIER, value=self.tiers[tier])
        yield Layer(level=Level.DEFAULT, value=self.default)

    def key(self, *, node: NodeId | None = None, bucket: str = "", region: RegionId | None = None) -> str:
        """Returns the storage key for the given node, bucket or region, or else for the cluster."""
        return self.key_for_scope(Scope(node=node, bucket=bucket, region=region))

    def key_for_scope(self, scope: Scope) -> str:
        """Returns the storage key for a scope."""
        return self.name + scope.suffix(self.per)

    def parse(self, text: str, *, code: str = BAD_VALUE) -> T:
        """Parses an operator's input. Raises InvalidArgument with `code`."""
        try:
            return self.kind.parse(text.strip())
        except (InvalidArgument, ValueError) as error:
            message = f"{text[:40]!r} is not a valid value for {self.name}"
            if isinstance(error, InvalidArgument):
                message += f": {error.message}"
            raise InvalidArgument(code, message, hint=f"allowed: {self.kind.allowed}") from None

    def format_stored(self, text: str) -> str:
        """Formats a stored value for display. An unparsable value is returned unchanged."""
        return next((self.kind.show(value) for value in self._read(text)), text)

    def _read(self, text: str) -> tuple[T, ...]:
        """Parses stored text. Returns `(value,)`, or `()` if the text is empty or invalid.

        The result is a tuple because None can be a valid value.
        """
        try:
            return (self.kind.parse(text),) if text else ()
        except InvalidArgument, ValueError:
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
