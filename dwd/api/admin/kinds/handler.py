"""Defines `Handler`, which reads the entries of one kind of configuration, and plans changes for `dwctl apply`.

Invariant: a handler changes nothing itself. It returns admin API calls, which are then made in the operator's name.
These calls pass the same checks, need the same rights and leave the same audit records as dwctl's commands.
"""

from abc import ABC, abstractmethod
from collections.abc import Container, Iterable, Mapping
from dataclasses import field
from typing import Annotated, Any, ClassVar

from pydantic import AfterValidator, BaseModel, ConfigDict, SecretStr

from dwd.api.admin.context import AdminContext
from dwd.api.admin.kinds.declaration import load_kinds
from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import METHODS
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.meta.core.control.rows import Role
from dwd.runtime import lazy

Names = Annotated[tuple[str, ...], AfterValidator(lambda names: tuple(sorted(set(names))))]
"""A list of names, which is sorted and deduplicated on validation."""
Secret = SecretStr | None
"""The type of a secret field, which must be at the top level of its entry.

If a configuration file omits the field, its value is None and the stored secret is kept.
"""


class Entry(BaseModel):
    """One named thing in a configuration file. The docstrings of its fields go into the published schema.

    A field that a file omits keeps its stored value. Null or --prune resets it to its default.
    """

    model_config = ConfigDict(extra="forbid", frozen=True, use_attribute_docstrings=True, hide_input_in_errors=True)
    never_reset: ClassVar[tuple[str, ...]] = ()
    """The fields that neither null nor --prune resets, besides `enabled` and secrets. The handler sees to them."""
    depends_on: ClassVar[Mapping[str, tuple[str, ...]]] = {}
    """The fields whose stored value is not kept if the file changes one of the listed fields."""


class InvalidField(InvalidArgument):
    """A field of an entry cannot be applied. `field_name` lets the caller find the field's line in the file."""

    def __init__(self, field_name: str, message: str, *, hint: str) -> None:
        super().__init__("config.invalid", message, hint=hint)
        self.field_name = field_name


@frozen(kw_only=False)
class Call:
    """A call of a method such as "Iam/PutIamPolicy". `fields` are the keyword arguments of its request message."""

    method: str
    fields: Mapping[str, Any] = field(repr=False)
    settings: tuple[str, ...] = ()
    """The cluster settings that the call changes. Some need the admin role, even if the method does not."""


@frozen(kw_only=False)
class Reference:
    """A field's reference to an entry of another kind. That entry must exist in the cluster or in the file."""

    field_name: str
    kind: str
    name: str
    exists: bool = False
    """Whether the referenced entry is known to exist in the cluster.

    The flag is needed because `Handler.read` omits the entries that the cluster created for its own use.
    """


class Handler[E](ABC):
    """Reads and plans changes to the entries of one kind of configuration.

    Each request builds its own handlers, after refreshing the local replica of the control Raft group. `read` is called
    before any other method.
    """

    model: Any
    """The type of an entry, for pydantic's TypeAdapter. It is a subclass of `Entry`, or a string type for settings."""
    read_method: str
    """The name of an admin API method. Whoever may call it may read the entries, but not necessarily their secrets."""
    reports_unpruned = True
    """Whether an entry that is never pruned counts as a difference if the files omit it."""

    def __init__(self, context: AdminContext) -> None:
        self.context, self.view = context, context.meta.view
        self.warnings: list[str] = []
        """Warnings to show with the export or the plan."""
        self.losses: list[str] = []
        """The data that the planned changes delete, for the operator to confirm."""
        self.planned_settings: dict[str, str] = {}
        """The changes to cluster settings that are planned so far. All handlers of a request share this mapping."""
        self.planned_system_buckets: set[str] = set()
        """The system buckets that the planned calls will create. All handlers of a request share this set."""
        self.planned: Mapping[str, Mapping[str, Any]] = {}
        """The entries that this request creates or changes so far, by section and name."""
        self.role: Role | None = None

    @abstractmethod
    async def read(self) -> dict[str, E]:
        """Returns all entries by name, including their secrets.

        Entries that the cluster created for its own use are omitted.
        """

    @abstractmethod
    async def plan_put(self, name: str, wanted: E, current: E | None, /) -> list[Call]:
        """Validates an entry that differs from `current`, and returns the calls that apply it. Raises DwError.

        Referenced entries may not exist yet. After a partial apply, planning again returns the remaining calls.
        """

    @abstractmethod
    async def plan_removal(self, name: str, current: E, /) -> list[Call]:
        """Returns the calls that remove an entry, or no calls if applying a file never removes it. Raises DwError."""

    def normalize(self, name: str, wanted: E, current: E | None, /) -> E:
        """Normalizes an entry from a file, so that it can be compared with `current`. Raises DwError.

        The result is what `read` would return after the entry was applied.
        """
        if isinstance(wanted, Entry) and isinstance(current, Entry):
            stored_secrets = {
                key: old for key, old in current if isinstance(old, SecretStr) and getattr(wanted, key) is None
            }
            return self.keep_disabled(
                name, wanted.model_copy(update=stored_secrets) if stored_secrets else wanted, current
            )
        return wanted

    def keep_disabled(self, name: str, wanted: E, current: E | None) -> E:
        """Keeps an entry disabled unless the file explicitly enables it.

        An operator may have disabled the entry because its secret leaked. Applying a file must not undo that by
        default.
        """
        if getattr(current, "enabled", True) or not isinstance(wanted, Entry) or "enabled" in wanted.model_fields_set:
            return wanted
        self.warnings.append(f"{name} stays disabled, unless the file says `enabled: true`")
        return wanted.model_copy(update={"enabled": False})

    def count_revocations(self, _name: str, /) -> int:
        """Counts the entry's revoked secrets. A pruned secret is restored only while this number is unchanged."""
        return 0

    def drop_revoked(self, _name: str, wanted: E, _current: E | None, /) -> E | None:
        """Returns the entry without a secret that must not work again, or None if the entry must not be created."""
        return wanted

    def list_kept_fields(self, _name: str, given: E, normalized: E, /) -> list[str]:
        """Returns the fields that the file implies to be at their defaults, but that applying it does not reset."""
        return ["enabled"] if getattr(given, "enabled", True) != getattr(normalized, "enabled", True) else []

    def list_references(self, _name: str, _entry: E, /) -> Iterable[Reference]:
        """Returns the other entries, such as policies or users, that must exist for this entry to be valid."""
        return ()

    def check_planned(self, _name: str, _removed: Container[tuple[str, str]], /) -> None:
        """Checks a file's entry against the whole plan, which prunes these sections and names. Raises DwError."""
        return

    def build_bucket_reference(self, field_name: str, bucket: str) -> Reference:
        """Returns a reference to a bucket, which may be a system bucket such as the audit archive."""
        exists = bucket in self.planned_system_buckets or self.view.bucket(bucket) is not None
        return Reference(field_name, "buckets", bucket, exists=exists)

    def may_call(self, method: str) -> bool:
        """Returns whether the caller's role may call `method`.

        Planning contacts an external server only if the caller could also apply the entry that names the server.
        """
        return self.role in METHODS[PREFIX + method].roles

    async def combine(self, calls: list[Call]) -> list[Call]:
        """Merges calls that are only valid together. Raises DwError.

        `calls` holds either all calls from `plan_put`, or all calls from `plan_removal`.
        """
        return calls


async def load_handlers(context: AdminContext) -> dict[str, Handler[Any]]:
    """Returns a new handler for each section of a configuration file, in dependency order. Raises Unavailable."""
    await context.meta.refresh_view(deadline=context.deadline())
    handlers = {kind.name: (await lazy.load(kind.handler))(context) for kind in await load_kinds() if kind.handler}
    planned_settings: dict[str, str] = {}
    system_buckets: set[str] = set()
    for handler in handlers.values():
        handler.planned_settings, handler.planned_system_buckets = planned_settings, system_buckets
    return handlers


def reveal_secret(secret: Secret) -> str:
    return secret.get_secret_value() if secret else ""


def require_unchanged(wanted: Entry, current: Entry, *field_names: str, hint: str) -> None:
    """Raises InvalidField if the entries differ in one of these fields."""
    for name in field_names:
        if getattr(wanted, name) != getattr(current, name):
            raise InvalidField(name, f"{name} cannot be changed after creation", hint=hint)
