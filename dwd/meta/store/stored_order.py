"""Reads any table in pages, in the order of its primary key's index, so that SQLite neither sorts nor skips rows.

Some keys have descending columns. A comparison of row values cannot resume in such an order, so each column has its own
statement: first the rest of the rows that differ only in the last column, then in the one before it, and so on.
"""

from typing import LiteralString

import apsw

from dwd.base.errors import InvariantViolation
from dwd.base.sql_text import quote_identifier
from dwd.meta.core.tx import Row

_KEY = "SELECT cid, name FROM pragma_table_info(?) WHERE pk ORDER BY pk"
_DESCENDING = """
SELECT part.cid FROM pragma_index_list(?) AS list, pragma_index_xinfo(list.name) AS part
WHERE list.origin = 'pk' AND part.key AND part.desc
"""


class StoredOrder:
    """The order of one table's rows. Raises InvariantViolation if the table has no primary key."""

    def __init__(self, connection: apsw.Connection, table: str) -> None:
        key = list(connection.execute(_KEY, (table,)))
        if not key:
            raise InvariantViolation(f"table {table} has no primary key and cannot be scanned")
        self._places: list[int] = [place for place, _ in key]
        self._descending = {place for (place,) in connection.execute(_DESCENDING, (table,))}
        select = f"SELECT * FROM {quote_identifier(table)}"
        order = ", ".join(
            quote_identifier(name) + (" DESC" if place in self._descending else "") for place, name in key
        )
        self.first: LiteralString = f"{select} ORDER BY {order} LIMIT ?"
        self.following: list[LiteralString] = []
        """For each column of the key, the statement that reads the later rows which first differ in that column."""
        same: LiteralString = ""
        for place, name in key:
            later = quote_identifier(name) + (" < ?" if place in self._descending else " > ?")
            self.following.append(f"{select} WHERE {same}{later} ORDER BY {order} LIMIT ?")
            same += f"{quote_identifier(name)} = ? AND "

    def read_page(self, connection: apsw.Connection, after: Row | None, limit: int) -> list[Row]:
        """Returns up to `limit` rows that follow the row `after`, or the first rows if it is None."""
        if after is None:
            return list(connection.execute(self.first, (limit,)))
        key = [after[place] for place in self._places]
        rows: list[Row] = []
        while key and len(rows) < limit:
            rows += connection.execute(self.following[len(key) - 1], (*key, limit - len(rows)))
            key.pop()
        return rows

    def is_after(self, row: Row, other: Row) -> bool:
        """Returns whether `row` follows `other`. Text and blobs sort bytewise, as in SQLite."""
        for place in self._places:
            if row[place] != other[place]:
                return bool(row[place] < other[place] if place in self._descending else row[place] > other[place])
        return False
