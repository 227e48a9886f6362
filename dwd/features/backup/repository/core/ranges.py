"""Groups blobs that lie close together in a pack, so that one ranged request reads them all."""

from collections.abc import Iterable

from dwd.base.units import KIB, MIB
from dwd.features.backup.repository.core.packs import BlobPlace

GAP_BYTES_MAX = 128 * KIB
"""The most unwanted bytes between two blobs of a request. Reading them costs less than another request."""
REQUEST_BYTES_MAX = 4 * MIB


def group_nearby(places: Iterable[BlobPlace]) -> list[list[BlobPlace]]:
    """Returns the blobs of each request, in the order of their offsets."""
    groups: list[list[BlobPlace]] = []
    for place in sorted(places, key=lambda place: (place.pack, place.offset)):
        if groups and _can_join(groups[-1], place):
            groups[-1].append(place)
        else:
            groups.append([place])
    return groups


def _can_join(group: list[BlobPlace], place: BlobPlace) -> bool:
    first, last = group[0], group[-1]
    return (
        place.pack == first.pack
        and place.offset - last.offset - last.length <= GAP_BYTES_MAX
        and place.offset + place.length - first.offset <= REQUEST_BYTES_MAX
    )
