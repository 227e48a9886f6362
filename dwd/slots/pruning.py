"""Decides which slots may go. The active one never may, and the one before it stays as the way back."""

from __future__ import annotations

from contextlib import suppress

from dwd.base.errors import SafetyRefused
from dwd.base.releases import Release
from dwd.slots.core.stint import Stint
from dwd.slots.shelf import Shelf


def way_back(stint: Stint | None) -> Release | None:
    """Returns the release that a rollback would bring. One that was given up or rolled back is none."""
    if stint is None or not stint.previous:
        return None
    previous = Release.parse(stint.previous)
    return previous if previous < Release.parse(stint.release) else None


def remove(shelf: Shelf, stint: Stint | None, release: Release, *, force: bool) -> None:
    """Raises SafetyRefused, and whatever `Shelf.remove` raises."""
    if stint is not None and stint.release == str(release):
        raise SafetyRefused("slot.active", f"{release} is the active release", hint="activate another one first")
    if release == way_back(stint) and not force:
        hint = "once the upgrade is finalised, give --force"
        raise SafetyRefused("slot.way_back", f"a rollback needs {release}", hint=hint)
    shelf.remove(release)


def prune(shelf: Shelf, stint: Stint | None) -> list[Release]:
    """Removes what is older than both, and what unfinished changes left. Returns the releases that went.

    Raises NotFound where the active release is not installed.
    """
    with shelf.changing():
        shelf.sweep(".new-*")
        shelf.sweep(".old-*")
    if stint is None:
        return []
    active = shelf.slot(Release.parse(stint.release)).release  # all slots are older than a name that was made up
    # The daemon's user writes the stint, so its word alone does not give up the release before the active one.
    before = max((release for release in shelf.releases() if release < active), default=active)
    oldest_kept, removed = min(way_back(stint) or before, before), []
    for release in shelf.releases():
        if release < oldest_kept:
            with suppress(SafetyRefused):  # the supervisor runs from it, or another slot borrows from it
                shelf.remove(release)
                removed.append(release)
    return removed
