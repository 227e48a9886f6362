"""Finds out what this region lacks of a backup's scope at the moment of its cut.

A later check would be wrong, because a restore or seeding that ends after the cut adds nothing to the backup.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress

from dwd.base.errors import DwError, InvariantViolation, VersionRefused
from dwd.base.ids import Stamp, job_name
from dwd.base.strong_buckets import Pact
from dwd.features.backup.catalogue.entries import Shortfall
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import Scope
from dwd.meta.restore_targets import Lack, RestorePlace
from dwd.objects.completeness import is_seeding, list_notices
from dwd.objects.regions_port import require_port

SETTLE_SECONDS = 60.0
"""How long a backup waits for the writes of one strong bucket."""

ListPlaces = Callable[[], list[RestorePlace]]
"""Returns the targets of this cluster's restores that may lack objects."""


async def take_checked_cut(
    dr: DrContext, scope: Scope, list_places: ListPlaces, take_cut: Callable[[], Awaitable[Stamp]]
) -> tuple[Stamp, Shortfall]:
    """Fetches the acknowledged writes of strong buckets, and takes the cut. Returns it, and what is missing at it."""
    unsettled = await _settle_strong_buckets(dr, scope)
    before = await _find_shortfall(dr, scope, list_places)
    cut = await take_cut()
    after = await _find_shortfall(dr, scope, list_places)
    return cut, Shortfall(gap=before.gap or after.gap or unsettled, note=before.note or after.note)


async def _settle_strong_buckets(dr: DrContext, scope: Scope) -> str:
    """Returns why an acknowledged write may still be missing, or an empty string."""
    await dr.meta.refresh_view(deadline=dr.deadline())
    for pact in _list_pacts(dr, scope, is_voter=True):
        try:
            reads = require_port(dr.objects.regions.strong_reads)
            away = await reads.settle_range(pact, scope.prefix, "", deadline=dr.deadline(SETTLE_SECONDS))
        except InvariantViolation:
            raise
        except DwError as error:
            return _describe_unsettled(pact, error)
        if away:
            return _describe_unsettled(pact, away[min(away)])
    return ""


def _describe_unsettled(pact: Pact, error: DwError) -> str:
    return f"the latest writes to the strong bucket {pact.bucket} could not be fetched ({error.code})"


def _list_pacts(dr: DrContext, scope: Scope, *, is_voter: bool) -> list[Pact]:
    if (federation := dr.meta.view.federation()) is None:
        return []
    pacts = (pact for pact in federation.charter.pacts if scope.bucket in {"", pact.bucket})
    return [pact for pact in pacts if (federation.own.number in pact.holders) == is_voter]


async def _find_shortfall(dr: DrContext, scope: Scope, list_places: ListPlaces) -> Shortfall:
    await dr.meta.refresh_view(deadline=dr.deadline())
    view, gap, note = dr.meta.view, "", ""
    places = [(job_name(place.job), place, False) for place in list_places()]
    notices = view.restore_targets().notices
    with suppress(VersionRefused):  # all of them count if a later release has written the settings
        notices = tuple(list_notices(view, scope.bucket))
    places += [(f"{job_name(n.place.job)} in region {n.region.name}", n.place, n.is_awaited) for n in notices]
    for name, place, is_awaited in places:
        if place.overlaps(scope.bucket, scope.prefix):
            if place.is_unfinished or is_awaited:
                gap = f"restore {name} had not finished"
            elif place.lack is Lack.LOST:
                note = f"It lacks the objects that restore {name} has lost."
    if view.federation() is not None and not gap:
        for name in [scope.bucket] if scope.bucket else [row.name async for row in view.iter_buckets()]:
            with suppress(VersionRefused):  # the settings of a later release must not fail a backup
                if is_seeding(view, name):
                    gap = f"bucket {name} was still being copied to this region"
    for pact in _list_pacts(dr, scope, is_voter=False)[:1]:
        note = f"{note} This region does not serve the strong bucket {pact.bucket}; back it up in one that does."
    return Shortfall(gap=gap, note=note.strip())
