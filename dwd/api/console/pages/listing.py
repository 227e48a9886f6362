"""Pages, sorts and filters the listing of a folder, for operators and for users.

Keys are stored in the order of their names. Any other order, and a filter, need a scan, which SCANNED_MAX bounds.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from itertools import groupby
from typing import Any
from unicodedata import normalize

from dwd.api.console.formats import with_query
from dwd.api.console.forms.fields import make_form_error
from dwd.api.console.page import Arguments, Values
from dwd.api.console.pages.selection import SELECTED_MAX
from dwd.base.frozen import frozen
from dwd.base.limits import LIST_PAGE_MAX

SCANNED_MAX = 5_000
QUERY = ("prefix", "show", "filter", "sort", "after", "after_version", "skip")
_SORT_KEYS: dict[str, Callable[[Any], Any]] = {
    "name": lambda entry: _fold(entry.key),
    "size": lambda entry: entry.size,
    "modified": lambda entry: entry.modified_unix_ms,
}


@frozen
class Listing:
    """One page of folders, and of objects or versions. Entries have `key`, `size`, `etag` and `modified_unix_ms`."""

    prefixes: Sequence[str] = ()
    entries: Sequence[Any] = ()
    next_key: str = ""
    """Where the next page starts, as a key or a continuation token. It is empty on the last page."""
    next_version: str = ""


ListKeys = Callable[[str, str, int], Awaitable[Listing]]
"""Takes `next_key` and `next_version` of the previous page, and the most rows to return."""


def get_folder(prefix: str) -> str:
    return prefix[: prefix.rfind("/") + 1]


async def load_rows(path: str, arguments: Arguments, list_keys: ListKeys) -> Values:
    """Returns the rows that the URL asks for, and the links to other pages. Raises InvalidArgument."""
    if arguments["sort"] and arguments["sort"].removeprefix("-") not in _SORT_KEYS:
        raise make_form_error("the listing cannot be sorted in this way", "sort by name, size or modified")
    kept = {name: arguments[name] for name in ("prefix", "show", "filter", "sort")}
    after, after_version, skip = arguments["after"], arguments["after_version"], arguments.number("skip")
    scans = bool(arguments["sort"] or arguments["filter"])
    listing = await (_scan(list_keys, after, after_version) if scans else list_keys(after, after_version, SELECTED_MAX))
    rows, later = _arrange(listing, arguments), ""
    skip = min(skip, max(0, len(rows) - 1) // SELECTED_MAX * SELECTED_MAX)  # the last page may have been deleted
    end = skip + SELECTED_MAX
    if end < len(rows):
        later = with_query(path, **kept, after=after, after_version=after_version, skip=end)
    elif listing.next_key:
        later = with_query(path, **kept, after=listing.next_key, after_version=listing.next_version)
    return {
        "prefixes": [row for row in rows[skip:end] if isinstance(row, str)],
        "objects": [row for row in rows[skip:end] if not isinstance(row, str)],
        "first": with_query(path, **kept) if after or skip else "",
        "later": later,
        "scan_limit": SCANNED_MAX if scans and (after or listing.next_key) else 0,
    }


async def _scan(list_keys: ListKeys, after: str, after_version: str) -> Listing:
    prefixes: list[str] = []
    entries: list[Any] = []
    while (left := SCANNED_MAX - len(prefixes) - len(entries)) > 0:
        page = await list_keys(after, after_version, min(left, LIST_PAGE_MAX))
        prefixes += page.prefixes
        entries += page.entries
        after, after_version = page.next_key, page.next_version
        if not after:
            break
    return Listing(prefixes=prefixes, entries=entries, next_key=after, next_version=after_version)


def _arrange(listing: Listing, arguments: Arguments) -> list[Any]:
    """Returns the matching folders, and then the entries. A key's versions stay together, and sort by the newest."""
    start, wanted = len(get_folder(arguments["prefix"])), _fold(arguments["filter"])
    column, descends = arguments["sort"].removeprefix("-"), arguments["sort"].startswith("-")
    folders = [prefix for prefix in listing.prefixes if wanted in _fold(prefix[start:])]
    by_key = groupby(listing.entries, lambda entry: entry.key)
    groups = [list(versions) for key, versions in by_key if wanted in _fold(key[start:])]
    if column:
        folders.sort(key=_fold, reverse=descends and column == "name")
        groups.sort(key=lambda versions: _SORT_KEYS[column](versions[0]), reverse=descends)
    return [*folders, *(entry for versions in groups for entry in versions)]


def _fold(name: str) -> str:
    return normalize("NFC", name).casefold()
