"""Defines offline migrations, which change a node's local files: its SQLite stores and its settings file.

Each migration has a checksum, which must never change. Migrations are therefore described as data rather than code, so
that reformatting or a new Python version cannot affect the checksum.
"""

from __future__ import annotations

from dataclasses import astuple
from typing import LiteralString

from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.migrations import Description, Kind, Scope, checksum_of, require_ordered


@frozen
class Batches:
    """The statements that migrate a table in batches, ordered by one numeric or blob column."""

    keys: LiteralString
    """SQL that selects the next batch's keys in order. ?1 is the last key already done, and ?2 is the batch size."""
    change: LiteralString
    """SQL that migrates one batch: the rows with keys above ?1, up to and including ?2."""


@frozen
class Way:
    """The SQL statements that migrate a database to the next or the previous format."""

    prepare: tuple[LiteralString, ...] = ()
    batches: Batches | None = None
    finish: tuple[LiteralString, ...] = ()
    verify: LiteralString
    """A query for errors in the result. The migration fails if it returns any row."""


@frozen
class Reformatting:
    """Migrates one kind of SQLite store from `format - 1` to `format`.

    The store is either the index of a storage device or the metrics archive.
    """

    number: int
    name: str
    scope: Scope
    version: int
    format: int
    forward: Way
    backward: Way | str
    """The statements that revert the migration, or the reason why it is irreversible."""

    @property
    def description(self) -> Description:
        return Description(
            number=self.number,
            name=self.name,
            kind=Kind.OFFLINE,
            scopes=(self.scope,),
            version=self.version,
            checksum=checksum_of(astuple(self)),
            irreversible=self.backward if isinstance(self.backward, str) else "",
        )


@frozen
class Renaming:
    """Gives sections or keys of the settings file new names. A key stays in its section."""

    number: int
    name: str
    version: int
    names: tuple[tuple[str, str], ...]
    """Pairs of the former and the new name, like ("sql", "postgres") or ("tls.sql_key", "tls.postgres_key")."""

    @property
    def description(self) -> Description:
        return Description(
            number=self.number,
            name=self.name,
            kind=Kind.OFFLINE,
            scopes=(Scope.CONFIGURATION,),
            version=self.version,
            checksum=checksum_of(astuple(self)),
        )


@frozen(kw_only=False)
class Catalogue:
    """The offline migrations of a binary. Raises InvariantViolation where they are out of order or skip a format."""

    migrations: tuple[Reformatting | Renaming, ...]

    def __post_init__(self) -> None:
        require_ordered(self.descriptions)
        for scope in Scope:
            formats = [migration.format for migration in self.list_for_scope(scope)]
            if formats and formats != list(range(formats[0], formats[0] + len(formats))):
                raise InvariantViolation(f"the migrations of the {scope} skip a format: {formats}")

    @property
    def descriptions(self) -> tuple[Description, ...]:
        return tuple(migration.description for migration in self.migrations)

    @property
    def renamings(self) -> tuple[Renaming, ...]:
        return tuple(migration for migration in self.migrations if isinstance(migration, Renaming))

    def list_for_scope(self, scope: Scope) -> tuple[Reformatting, ...]:
        return tuple(step for step in self.migrations if isinstance(step, Reformatting) and step.scope is scope)
