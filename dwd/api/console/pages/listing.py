"""Pages, sorts and filters the listing of a folder, for operators and for users.

Keys are stored in the order of their names. To put folders first, sort, filter or count, a page scans a batch of at
most SCANNED_MAX entries.
"""

from collections.abc import Awaitable, Callable, Sequence
from itertools import groupby
from typing import Any
from unicodedata import normalize

from dwd.api.console.formats import with_query
from dwd.api.console.forms.fields import make_form_error
from dwd.api.console.page import Arguments
from dwd.api.console.pages.lists import ListPage
from dwd.api.console.pages.selection import SELECTED_MAX
from dwd.base.frozen import frozen
from dwd.base.limits import LIST_PAGE_MAX

SCANNED_MAX = 5_000
QUERY = ("prefix", "show", "filter", "sort", "after", "after_version", "passed", "skip")
_SORT_KEYS: dict[str, Callable[[Any], Any]] = {
    "name": lambda entry: fold_name(entry.key),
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


async def load_rows(path: str, arguments: Arguments, list_keys: ListKeys, granted: Sequence[str] = ()) -> ListPage:
    """Returns the folders and entries that the URL asks for. Raises InvalidArgument.

    `passed` in the URL counts the rows of earlier batches. The folders on the way to `granted` are shown even if empty.
    """
    if arguments["sort"] and arguments["sort"].removeprefix("-") not in _SORT_KEYS:
        raise make_form_error("the listing cannot be sorted in this way", "sort by name, size or modified")
    kept = {name: arguments[name] for name in ("prefix", "show", "filter", "sort")}
    batch = {name: arguments[name] for name in ("after", "after_version", "passed")}
    listing = await _scan(list_keys, batch["after"], batch["after_version"])
    rows, passed = _arrange(listing, arguments, () if batch["after"] else granted), arguments.number("passed")
    last = max(0, len(rows) - 1) // SELECTED_MAX * SELECTED_MAX
    skip = min(arguments.number("skip"), last)  # the last page may have been deleted
    shown, earlier, later = rows[skip : skip + SELECTED_MAX], "", ""
    if skip:
        earlier = with_query(path, **kept, **batch, skip=max(0, skip - SELECTED_MAX) or "")
    elif batch["after"]:
        earlier = with_query(path, **kept)
    if skip + SELECTED_MAX < len(rows):
        later = with_query(path, **kept, **batch, skip=skip + SELECTED_MAX)
    elif listing.next_key:
        cursor = {"after": listing.next_key, "after_version": listing.next_version}
        later = with_query(path, **kept, **cursor, passed=passed + len(rows))
    total = f"{'at least ' if listing.next_key else ''}{passed + len(rows):,}"
    return ListPage(
        rows=shown,
        caption=f"{passed + skip + 1:,} to {passed + skip + len(shown):,} of {total}" if shown else "",
        earlier=earlier,
        later=later,
        batch_size=SCANNED_MAX if batch["after"] or listing.next_key else 0,
        back="Previous page" if skip else "First page",
    )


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


def _arrange(listing: Listing, arguments: Arguments, granted: Sequence[str]) -> list[Any]:
    """Returns the matching folders, and then the entries. A key's versions stay together, and sort by the newest.

    The empty object that marks the folder itself is listed only among the versions.
    """
    prefix, wanted = arguments["prefix"], fold_name(arguments["filter"])
    folder, column, descends = (
        get_folder(prefix),
        arguments["sort"].removeprefix("-"),
        arguments["sort"].startswith("-"),
    )
    start = len(folder)
    names = {*listing.prefixes, *(own[: own.index("/", start) + 1] for own in granted if own.startswith(prefix))}
    folders = sorted(name for name in names if wanted in fold_name(name[start:]))
    entries = (entry for entry in listing.entries if entry.key != folder or entry.size or arguments["show"])
    by_key = groupby(entries, lambda entry: entry.key)
    groups = [list(versions) for key, versions in by_key if wanted in fold_name(key[start:])]
    if column:
        folders.sort(key=fold_name, reverse=descends and column == "name")
        groups.sort(key=lambda versions: _SORT_KEYS[column](versions[0]), reverse=descends)
    return [*folders, *(entry for versions in groups for entry in versions)]


def fold_name(name: str) -> str:
    return normalize("NFC", name).casefold()
