"""Removes old slots. The active slot is never removed, and the previous one is kept for a rollback."""

from __future__ import annotations

from contextlib import suppress

from dwd.base.errors import SafetyRefused
from dwd.base.releases import Release
from dwd.slots.core.stint import Stint
from dwd.slots.shelf import Shelf


def way_back(stint: Stint | None) -> Release | None:
    """Returns the release that a rollback would activate, unless that one has failed or was rolled back."""
    if stint is None or not stint.previous:
        return None
    previous = Release.parse(stint.previous)
    return previous if previous < Release.parse(stint.release) else None


def remove(shelf: Shelf, stint: Stint | None, release: Release, *, force: bool) -> None:
    """Removes one slot. Raises SafetyRefused, and whatever `ReleaseDirectory.remove` raises."""
    if stint is not None and stint.release == str(release):
        raise SafetyRefused("slot.active", f"{release} is the active release", hint="activate another one first")
    if release == way_back(stint) and not force:
        hint = "once the upgrade is finalised, give --force"
        raise SafetyRefused("slot.way_back", f"a rollback needs {release}", hint=hint)
    shelf.remove(release)


def prune(shelf: Shelf, stint: Stint | None) -> list[Release]:
    """Removes slots older than the active and the previous one, and leftover files. Returns the removed releases.

    Raises NotFound if the active release is not installed.
    """
    with shelf.changing():
        shelf.sweep(".new-*")
        shelf.sweep(".old-*")
    if stint is None:
        return []
    active = shelf.slot(Release.parse(stint.release)).release  # all slots are older than a name that was made up
    # The daemon's user can write the activation record, so that alone never justifies removing the previous release.
    before = max((release for release in shelf.releases() if release < active), default=active)
    oldest_kept, removed = min(way_back(stint) or before, before), []
    for release in shelf.releases():
        if release < oldest_kept:
            with suppress(SafetyRefused):  # the supervisor runs from it, or another slot borrows from it
                shelf.remove(release)
                removed.append(release)
    return removed
