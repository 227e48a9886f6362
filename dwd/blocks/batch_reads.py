"""Reads many whole blocks for background work, with few requests to each device.

All blocks of a batch take their fragments from the same devices where they can. Those devices then read without gaps,
and the others not at all. A block that cannot be assembled and verified that way is left to `BlockReader.read`, which
tries the other fragments and reports the damage.

The caller bounds the memory, because all blocks of a batch are held at once. The reader should be one from
`create_repair_reader`, so that the duration of a batch does not count as a latency of clients.
"""

from collections.abc import Mapping, Sequence

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.checksum import crc32c
from dwd.base.errors import Busy, DwError, InvariantViolation, Unavailable
from dwd.base.ids import DeviceId
from dwd.blocks.codec import rebuild
from dwd.blocks.devices.batches import SINGLES_AT_ONCE, find_device_error, get_many
from dwd.blocks.devices.fragments import Fetched, WantedFragment
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.expected_fragments import contradicts_row, locate_fragments
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.ports import BlockStore
from dwd.blocks.reader import BlockReader, FetchedPieces
from dwd.runtime.concurrency import map_concurrent, run_all

type WantedBlock = tuple[StoredBlock, Owner]
type ReadResult = list[memoryview] | DwError
"""The pieces of a whole, verified block, or why it cannot be read."""
type Source = tuple[StoredBlock, int, DeviceId]
"""A block, the index of one of its fragments, and that fragment's device."""


async def read_many(store: BlockStore, blocks: Sequence[WantedBlock], *, deadline: float) -> list[ReadResult]:
    """Reads whole blocks from any store: in a batch if it has `read_many`, and otherwise one by one."""
    if (read := getattr(store, "read_many", None)) is None:
        return await read_singly(store, blocks, deadline=deadline)
    return list(await read(blocks, deadline=deadline))


async def read_singly(
    source: BlockStore | BlockReader, blocks: Sequence[WantedBlock], *, deadline: float
) -> list[ReadResult]:
    """Reads each whole block with a call of its own."""

    async def read(wanted: WantedBlock) -> ReadResult:
        row, owner = wanted
        try:
            return await source.read(row, owner=owner, offset=0, length=row.length, deadline=deadline)
        except InvariantViolation:
            raise
        except DwError as error:
            return error

    return await map_concurrent(blocks, read, at_once=SINGLES_AT_ONCE) if blocks else []


async def read_blocks(reader: BlockReader, blocks: Sequence[WantedBlock], *, deadline: float) -> list[ReadResult]:
    """Reads whole blocks from their devices, and returns a result for each, in order."""
    assembled = await read_or_skip(reader, [row for row, _ in blocks], deadline=deadline)
    left = [wanted for wanted, views in zip(blocks, assembled, strict=True) if views is None]
    singles = iter(await read_singly(reader, left, deadline=deadline))
    return [next(singles) if views is None else views for views in assembled]


async def read_or_skip(
    reader: BlockReader, rows: Sequence[StoredBlock], *, deadline: float
) -> list[FetchedPieces | None]:
    """Reads whole blocks with one attempt each. The result is None for a block that needs `BlockReader.read`."""
    choices = _choose_sources(reader, rows)
    sources = [(row, *source) for row, chosen in zip(rows, choices, strict=True) for source in chosen]
    fetched = iter(await read_fragments(reader, sources, deadline=deadline))
    return [
        _assemble(row, {index: next(fetched) for index, _ in chosen}) for row, chosen in zip(rows, choices, strict=True)
    ]


async def read_fragments(reader: BlockReader, sources: Sequence[Source], *, deadline: float) -> list[Fetched | DwError]:
    """Reads whole fragments from all their devices at once. Check each result with `is_expected`."""
    wanted: dict[DeviceId, list[WantedFragment]] = {}
    for row, index, device in sources:
        length = parse_scheme(row.profile).fragment_length(row.length)
        wanted.setdefault(device, []).append((FragmentKey(row.block, index), length))
    answers = await run_all([_read_device(reader, *entry, deadline) for entry in wanted.items()])
    by_device = dict(zip(wanted, map(iter, answers), strict=True))
    return [next(by_device[device]) for _, _, device in sources]


def is_expected(fetched: Fetched, row: StoredBlock, index: int) -> bool:
    """Returns whether this is the block's whole fragment with that index."""
    return (
        not contradicts_row(fetched.head, row)
        and fetched.head.key.index == index
        and len(fetched.content) == parse_scheme(row.profile).fragment_length(row.length)
    )


async def _read_device(
    reader: BlockReader, device: DeviceId, wanted: Sequence[WantedFragment], deadline: float
) -> list[Fetched | DwError]:
    """Reads from one device, and tells its circuit breaker the outcome."""
    latencies, began = reader.latencies, reader.latencies.record_start(device)
    try:
        results = await get_many(reader.fragments, device, wanted, deadline=deadline, purpose=reader.purpose)
    except BaseException:
        latencies.record_abandoned(device)
        raise
    error = find_device_error(results)
    if error is None:
        latencies.record_response(device, began, write=False)
    elif isinstance(error, Busy):
        latencies.record_abandoned(device)
    else:
        latencies.record_failure(device)
    return results


def _choose_sources(reader: BlockReader, rows: Sequence[StoredBlock]) -> list[list[tuple[int, DeviceId]]]:
    """Returns the fragments to read for each block, or none if too few of its devices respond."""
    places: list[Mapping[int, DeviceId]] = []
    for row in rows:
        try:
            places.append(locate_fragments(reader.topology, row))
        except Unavailable:
            places.append({})
    devices = dict(enumerate(filter(reader.is_responsive, {device for where in places for device in where.values()})))
    rank = {devices[number]: position for position, number in enumerate(reader.rank_sources(devices))}
    choices = []
    for row, where in zip(rows, places, strict=True):
        needed = parse_scheme(row.profile).data
        best = sorted((rank[device], index, device) for index, device in where.items() if device in rank)[:needed]
        choices.append([(index, device) for _, index, device in best] if len(best) == needed else [])
    return choices


def _assemble(row: StoredBlock, fetched: Mapping[int, Fetched | DwError]) -> FetchedPieces | None:
    """Decodes the block, and returns it if it has the checksum that its row records."""
    profile = parse_scheme(row.profile)
    have = {i: got.content for i, got in fetched.items() if isinstance(got, Fetched) and is_expected(got, row, i)}
    if not have or len(have) < profile.data:
        return None
    views, left, checksum = [], row.length, 0
    for column in rebuild(profile, have, range(profile.data)):
        if view := memoryview(column)[:left]:
            views.append(view)
            left, checksum = left - len(view), crc32c(view, checksum)
    return FetchedPieces(views, have) if checksum == row.crc32c else None
