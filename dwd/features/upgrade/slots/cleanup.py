"""Removes old slots (installed releases).

The active slot is never removed, and the previous one is kept for a rollback.
"""

from dwd.base.errors import SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.releases import Release
from dwd.features.upgrade.slots.core.activation import ActivationRecord
from dwd.features.upgrade.slots.release_directory import ReleaseDirectory


@frozen
class PruneResult:
    removed: tuple[Release, ...]
    kept: dict[Release, str]
    """Why each remaining slot was kept."""


def rollback_target(activation: ActivationRecord | None) -> Release | None:
    """Returns the previously active release, which a rollback would activate.

    Returns None if there is none. It also returns None if that release is newer than the active one, because it must
    then have failed or been rolled back.
    """
    if activation is None or not activation.previous:
        return None
    previous = Release.parse(activation.previous)
    return previous if previous < Release.parse(activation.release) else None


def remove(
    release_dir: ReleaseDirectory, activation: ActivationRecord | None, release: Release, *, force: bool
) -> None:
    """Removes one slot.

    Raises SafetyRefused for the active release, and for the rollback target unless `force` is set. Also raises whatever
    `ReleaseDirectory.remove` raises.
    """
    if activation is not None and activation.release == str(release):
        raise SafetyRefused("slot.active", f"{release} is the active release", hint="activate another release first")
    if release == rollback_target(activation) and not force:
        hint = "pass --force after the upgrade is finalized"
        raise SafetyRefused("slot.way_back", f"{release} is needed for a rollback", hint=hint)
    release_dir.remove(release)


def prune(release_dir: ReleaseDirectory, activation: ActivationRecord | None) -> PruneResult:
    """Removes leftover temporary files, and the slots that are older than both the active and the previous one.

    Raises NotFound if the active release is not installed.
    """
    with release_dir.lock_for_change():
        release_dir.remove_leftovers(".new-*")
        release_dir.remove_leftovers(".old-*")
    if activation is None:
        return PruneResult(removed=(), kept=dict.fromkeys(release_dir.releases(), "no release is active yet"))
    active = release_dir.require_slot(
        Release.parse(activation.release)
    ).release  # all slots are older than a name that was made up
    # The daemon's user can write the activation record, so that alone never justifies removing the previous release.
    before = max((release for release in release_dir.releases() if release < active), default=active)
    oldest_kept = min(rollback_target(activation) or before, before)
    removed: list[Release] = []
    kept: dict[Release, str] = {}
    for release in release_dir.releases():
        if release >= active:
            kept[release] = "active release" if release == active else "newer than the active release"
        elif release >= oldest_kept:
            kept[release] = "may be needed for a rollback"
        else:
            try:
                release_dir.remove(release)
                removed.append(release)
            except SafetyRefused as error:  # the supervisor runs from it, or another slot borrows from it
                kept[release] = f"{error.message}; {error.hint}"
    return PruneResult(removed=tuple(removed), kept=kept)
