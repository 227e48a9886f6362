"""Reads, writes and looks for many fragments of one device with few requests. All background work goes through here.

The device reads a request's fragments in disk order (`dwd.blocks.devices.volumes.runs`). Block IDs start with a
timestamp, so fragments with close IDs are mostly close on the disk too.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence

from dwd.base.errors import Corrupt, DwError, NotFound
from dwd.base.ids import DeviceId
from dwd.base.limits import BLOCK_BYTES
from dwd.blocks.devices.fragments import (
    BATCH_FRAGMENTS_MAX,
    BLOCKS_ASKED_MAX,
    Fetched,
    Fragments,
    Purpose,
    PutFragment,
    WantedFragment,
)
from dwd.blocks.devices.volumes.fragment import KEY_BYTES, FragmentKey
from dwd.runtime.concurrency import map_concurrent, run_all

SINGLES_AT_ONCE = 32


def split_into_requests[T](items: Iterable[T], size_of: Callable[[T], int]) -> Iterator[list[T]]:
    """Splits fragments into lists of at most BATCH_FRAGMENTS_MAX and BLOCK_BYTES. A larger fragment is alone."""
    request: list[T] = []
    total = 0
    for item in items:
        size = size_of(item)
        if request and (total + size > BLOCK_BYTES or len(request) == BATCH_FRAGMENTS_MAX):
            yield request
            request, total = [], 0
        request.append(item)
        total += size
    if request:
        yield request


async def get_many(
    fragments: Fragments, device: DeviceId, wanted: Sequence[WantedFragment], *, deadline: float, purpose: Purpose
) -> list[Fetched | DwError]:
    """Reads whole fragments, and returns each or its error, in order. An error of the device ends the reading."""

    async def get_one(fragment: WantedFragment) -> Fetched | DwError:
        key, length = fragment
        try:
            return await fragments.get(device, key, offset=0, length=length, deadline=deadline, purpose=purpose)
        except DwError as error:
            return error

    results: list[Fetched | DwError] = []
    for request in split_into_requests(wanted, lambda fragment: fragment[1]):
        try:
            answers = await fragments.get_many(device, request, deadline=deadline, purpose=purpose)
        except DwError as error:
            return [*results, *[error] * (len(wanted) - len(results))]
        left = [fragment for fragment, answer in zip(request, answers, strict=True) if answer is None]
        singles = await map_concurrent(left, get_one, at_once=SINGLES_AT_ONCE) if left else []
        remaining = iter(singles)
        results += [next(remaining) if answer is None else answer for answer in answers]
        if (failure := find_device_error(singles)) is not None:
            return [*results, *[failure] * (len(wanted) - len(results))]
    return results


def find_device_error(results: Iterable[Fetched | DwError]) -> DwError | None:
    """Returns the first error that concerns the device, and not just one fragment."""
    return next((r for r in results if isinstance(r, DwError) and not isinstance(r, (NotFound, Corrupt))), None)


async def put_many(fragments: Fragments, puts: Sequence[PutFragment], *, deadline: float) -> list[DwError | None]:
    """Durably writes fragments that share a device and a purpose, and returns an error or None for each."""

    async def write(request: Sequence[PutFragment]) -> list[DwError | None]:
        try:
            return await fragments.put_many(request, deadline=deadline)
        except DwError as error:
            return [error] * len(request)

    requests = split_into_requests(puts, lambda fragment: len(fragment.content))
    return [error for errors in await run_all([write(request) for request in requests]) for error in errors]


async def list_absent(fragments: Fragments, device: DeviceId, keys: bytes, *, deadline: float) -> list[FragmentKey]:
    """Returns the fragments that the device's index lacks. `keys` come from `encode_keys`."""
    absent, step = list[FragmentKey](), BLOCKS_ASKED_MAX * KEY_BYTES
    for start in range(0, len(keys), step):
        absent += await fragments.list_absent(device, keys[start : start + step], deadline=deadline)
    return absent
