"""Benchmarks this node's disks and erasure coding. Every function blocks, and is bounded in time and bytes.

Invariant: the test file has no directory entry, so nothing is left behind, even when the daemon is killed.
"""

import os
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from statistics import median

from dwd.base.checksum import crc32c
from dwd.base.clock import Clock
from dwd.base.errors import NoSpace
from dwd.base.limits import BLOCK_BYTES
from dwd.base.units import KIB, MIB, format_bytes
from dwd.blocks.codec import encode, rebuild
from dwd.blocks.placement.core.profiles import parse_profile
from dwd.features.diagnosis.core import normal
from dwd.features.diagnosis.core.normal import Figure, Measure
from dwd.runtime import portable

TRIAL_SECONDS = 0.5
"""The time limit of one measurement. No new sample is started after it."""
SAMPLES_MAX = 32
PAGE_BYTES = 4 * KIB
PIECE_BYTES = BLOCK_BYTES
FILE_BYTES_MAX = 64 * MIB
ROOM_FACTOR = 16
"""The free space that a disk benchmark requires, as a multiple of the test file's size.

The margin keeps the file from taking space that clients need.
"""
PROFILE = "rs-4-2"


def latency_figure(measure: Measure, target: str, samples: Sequence[float]) -> Figure:
    return Figure(measure=measure, target=target, value=median(samples), worst=max(samples))


def throughput_figure(measure: Measure, target: str, samples: Sequence[float], sample_bytes: int) -> Figure:
    return Figure(measure=measure, target=target, value=len(samples) * sample_bytes / max(sum(samples), 1e-9))


def measure_sync(directory: Path, clock: Clock, *, samples: int = SAMPLES_MAX) -> Figure:
    """Times small synced writes. They go to preallocated space, as writes to the Raft log do. Raises OSError."""
    page = os.urandom(PAGE_BYTES)
    with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
        _write_and_sync(file.fileno(), page, 0)
        return latency_figure(
            normal.SYNC, str(directory), _time_calls(lambda _: _write_and_sync(file.fileno(), page, 0), clock, samples)
        )


def measure_disk(directory: Path, clock: Clock) -> list[Figure]:
    """Measures a disk's sync latency, synced write throughput and uncached read throughput.

    Raises OSError, NoSpace.
    """
    space = os.statvfs(directory)
    if (free := space.f_bavail * space.f_frsize) < ROOM_FACTOR * FILE_BYTES_MAX:
        raise NoSpace(
            "diagnosis.no_room",
            f"not enough free space for a benchmark: the remaining {format_bytes(free)} is needed for client data",
        )
    synced, piece = measure_sync(directory, clock), os.urandom(PIECE_BYTES)
    with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
        descriptor = file.fileno()
        writes = _time_calls(
            lambda n: _write_and_sync(descriptor, piece, n * PIECE_BYTES), clock, FILE_BYTES_MAX // PIECE_BYTES
        )
        portable.drop_cache(descriptor, 0, 0)
        reads = _time_calls(lambda n: os.pread(descriptor, PIECE_BYTES, n * PIECE_BYTES), clock, len(writes))
    target = str(directory)
    return [
        synced,
        throughput_figure(normal.WRITE, target, writes, PIECE_BYTES),
        throughput_figure(normal.READ, target, reads, PIECE_BYTES),
    ]


def measure_codec(clock: Clock) -> list[Figure]:
    """Measures the throughput of erasure coding, rebuilding and checksumming blocks.

    The rebuild starts from a block that has lost as many fragments as it can tolerate.
    """
    profile, block = parse_profile(PROFILE), os.urandom(BLOCK_BYTES)
    surviving = dict(list(enumerate(encode(profile, block)))[profile.parity :])
    trials: list[tuple[Measure, str, Callable[[int], object]]] = [
        (normal.ENCODE, PROFILE, lambda _: encode(profile, block)),
        (normal.REBUILD, PROFILE, lambda _: rebuild(profile, surviving, range(profile.parity))),
        (normal.CHECKSUM, "CRC32C", lambda _: crc32c(block)),
    ]
    # The median leaves out the samples in which this thread waited for the interpreter.
    return [
        throughput_figure(measure, target, [median(_time_calls(work, clock, SAMPLES_MAX))], BLOCK_BYTES)
        for measure, target, work in trials
    ]


def _write_and_sync(descriptor: int, content: bytes, offset: int) -> None:
    os.pwrite(descriptor, content, offset)
    os.fdatasync(descriptor)


def _time_calls(work: Callable[[int], object], clock: Clock, samples_max: int) -> list[float]:
    samples: list[float] = []
    while len(samples) < samples_max and sum(samples) < TRIAL_SECONDS:
        began = clock.monotonic()
        work(len(samples))
        samples.append(clock.monotonic() - began)
    return samples
