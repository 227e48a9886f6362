"""Helpers for pages: paginate a complete list from the admin API, and turn NotFound into None."""

from collections.abc import Awaitable, Sequence
from typing import Any, Protocol

from dwd.api.console.formats import with_query
from dwd.api.console.page import Arguments
from dwd.base.errors import NotFound
from dwd.base.frozen import frozen

ROWS = 50
"""The number of table rows per page."""


class Address(Protocol):
    """The URL of a request, in either console."""

    @property
    def path(self) -> str: ...
    @property
    def arguments(self) -> Arguments: ...


@frozen
class ListPage:
    """One page of a list. `earlier` and `later` are the URLs of the adjacent pages, and are empty at the ends."""

    rows: Sequence[Any]
    caption: str
    earlier: str
    later: str
    back: str = "Previous page"
    batch_size: int = 0
    """If the list is too long to be sorted as a whole, how many rows are sorted at a time."""


def paginate(view: Address, rows: Sequence[Any], *kept: str) -> ListPage:
    """Returns one page of `rows`, starting at the offset in the `skip` query parameter.

    The links to adjacent pages preserve the query parameters named in `kept`.
    """
    skip = min(view.arguments.number("skip"), max(0, len(rows) - 1) // ROWS * ROWS)
    shown, query = rows[skip : skip + ROWS], {name: view.arguments[name] for name in kept}
    return ListPage(
        rows=shown,
        caption=f"{skip + 1:,} to {skip + len(shown):,} of {len(rows):,}",
        earlier=with_query(view.path, **query, skip=max(0, skip - ROWS) or "") if skip else "",
        later=with_query(view.path, **query, skip=skip + ROWS) if skip + ROWS < len(rows) else "",
    )


async def ignore_not_found(looking: Awaitable[Any]) -> Any:
    """Awaits a call, and returns None if it raises NotFound."""
    try:
        return await looking
    except NotFound:
        return None
