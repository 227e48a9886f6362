"""Fills a shard with objects through its real state machine, without Raft and S3 around it.

Every object is one `PutObject` command with one block of its own or none. No fragment is written. Keys come in folders
of a hundred, the folders in scattered order. The blocks of one batch share a few hundred of the 65,536 places, which
spares the disk. All places are filled alike in the end.
"""

import hashlib
from collections.abc import Iterator
from dataclasses import replace

from dwd.base.errors import DwError
from dwd.base.ids import BlockId, LogIndex, Stamp, stamp_from_unix_ms
from dwd.meta.codec import encode_envelope
from dwd.meta.core.apply import Command, Envelope, RegisterSession
from dwd.meta.core.shard.commands import PutObject
from dwd.meta.store.machine import SqliteMachine
from dwd.raft.core.types import Entry, EntryKind

FOLDER_KEYS = 100
BATCH = 5_000
PLACES_A_BATCH = 256
SCATTER = 2_654_435_761
"""It is odd, so no two folders get the same name."""


def key_of(number: int) -> str:
    return f"photos/{number // FOLDER_KEYS * SCATTER % 2**32:08x}/image-{number % FOLDER_KEYS:04}.jpg"


def fill(machine: SqliteMachine, model: PutObject, numbers: range, *, unix_ms: int) -> Iterator[int]:
    """Put objects like `model` under the keys of `numbers`. Yields how many there are after each durable batch."""
    session = machine.position().index + 1
    apply_commands(machine, [RegisterSession()], session, unix_ms)
    for first in range(numbers.start, numbers.stop, BATCH):
        batch = range(first, min(first + BATCH, numbers.stop))
        apply_commands(machine, [_put(model, number, unix_ms) for number in batch], session, unix_ms)
        machine.checkpoint()
        yield batch.stop


def _put(model: PutObject, number: int, unix_ms: int) -> PutObject:
    noise = hashlib.md5(number.to_bytes(8), usedforsecurity=False).digest()
    place = (number // BATCH * PLACES_A_BATCH + noise[0] % PLACES_A_BATCH) % 2**16
    block = BlockId(stamp_from_unix_ms(unix_ms).to_bytes(8) + place.to_bytes(2) + noise[1:3] + number.to_bytes(4))
    stored = tuple(replace(one, block=block, crc32c=int.from_bytes(noise[3:7])) for one in model.blocks)
    return replace(model, key=key_of(number), etag=noise.hex(), blocks=stored)


def apply_commands(
    machine: SqliteMachine, commands: list[Command], session: int, unix_ms: int, *, stamp_step: int = 1
) -> None:
    """Applies the commands as the next log entries of the client session. Raises the first one's error."""
    at, version = machine.position(), machine.version()
    stamp = max(at.stamp, stamp_from_unix_ms(unix_ms))
    entries = []
    for step, command in enumerate(commands, 1):
        sequence = at.index + step - session
        envelope = Envelope(session=session, sequence=sequence, lowest=sequence, version=version, command=command)
        index, payload = LogIndex(at.index + step), encode_envelope(envelope)
        entries.append(
            Entry(
                index=index,
                term=at.term,
                kind=EntryKind.COMMAND,
                stamp=Stamp(stamp + step * stamp_step),
                payload=payload,
            )
        )
    for outcome in machine.apply(entries):
        if isinstance(outcome, DwError):
            raise outcome
