"""Writes the reference of the system tables from their declarations."""

from __future__ import annotations

from collections.abc import Iterator
from textwrap import fill

from dwd.api.plugins.access import EVERYBODY, PREFIX, role_name
from dwd.api.plugins.registry import METHODS
from dwd.features.sql.core.catalogue import Table
from dwd.features.sql.core.tables import TIME
from dwd.features.sql.tables.rights import FOR_OPERATORS
from dwd.features.sql.tables.system_tables import all_tables, operator_tables
from tools.metrics import COLUMNS

HEAD = f"""\
# System tables

`make docs` writes this page from the declarations. [Useful queries](how-to/queries.md#query-the-system-tables) are shown
elsewhere, and so is [how the tables work](design/sql.md).

A query fails where you lack a right. It never leaves out a row or a value in silence.

* Users have their own buckets in `objects`, `object_versions` and `buckets`. The first two also have the buckets of
  others that the query names, as in `bucket = 'shared'`. Operators have all buckets of their scope.
* `content_type`, `metadata`, `checksum` and `encryption` need `s3:GetObject` for each object, and so does `version` in
  `objects`. `tags` needs `s3:GetObjectTagging`. Operators have `tags` only if their role reads contents.
* In `buckets`, only operators have {", ".join(f"`{name}`" for name in FOR_OPERATORS)}.
* Conditions on the columns that are *pushed down* narrow what is read. `dwctl sql --explain` shows them.
"""


def reference() -> str:
    return "\n".join([HEAD, *(line for table in all_tables() for line in _section(table))])


def _section(table: Table) -> Iterator[str]:
    pushed = ", ".join(f"`{name}`" for name in table.pushed_down) or "nothing"
    yield f"## {table.name}\n"
    yield fill(f"{table.comment} {_readers(table)} Pushed down: {pushed}.", COLUMNS) + "\n"
    yield "| column | type | meaning |\n| --- | --- | --- |"
    for column in table.columns:
        yield f"| `{column.name}` | {'TIMESTAMPTZ' if column.type == TIME else column.type} | {column.comment} |"
    yield ""


def _readers(table: Table) -> str:
    if table.name not in operator_tables():
        return "It is for users and operators."
    roles = METHODS[PREFIX + operator_tables()[table.name].method].roles
    named = "every role" if roles == EVERYBODY else "the roles " + " and ".join(sorted(map(role_name, roles)))
    return f"It is for operators of {named}."
