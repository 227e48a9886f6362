"""Values that were released as frozen stay frozen, even those that every request creates."""

from __future__ import annotations

import pickle
from dataclasses import FrozenInstanceError, dataclass, fields

import pytest

from dwd.meta.core.apply import Envelope
from dwd.meta.core.receipt import BatchReceipt, Receipt
from dwd.meta.core.shard.commands import DeleteObject, PutObject
from dwd.meta.core.shard.queries import ObjectAnswer
from dwd.meta.core.tx import At
from dwd.objects.access.decide import Request
from dwd.raft.core.types import Entry, EntryKind, SnapshotMeta
from dwd.raft.log.bounds import LogNote
from dwd.raft.ports import Applied, LogWrite
from dwd.runtime.journal.frames import Frame, Position

OF_REQUESTS = (At, BatchReceipt, DeleteObject, Envelope, ObjectAnswer, PutObject, Receipt, Request)
OF_THE_LOG = (Applied, Entry, Frame, LogNote, LogWrite, Position, SnapshotMeta)
PICKLED_ENTRY = b"cdwd.raft.core.types\nEntry\n)\x81(I7\nI2\ncdwd.raft.core.types\nEntryKind\n(I1\ntRI9\nC\x03putlb."
"""An entry in the form in which a frozen dataclass is pickled: its state is the list of its fields."""


@pytest.mark.parametrize("kind", [*OF_REQUESTS, *OF_THE_LOG])
def test_value_refuses_assignment(kind):
    names = [spec.name for spec in fields(kind)]
    with pytest.raises(FrozenInstanceError):
        setattr(kind(**dict.fromkeys(names, 1)), names[0], 2)


def test_program_may_declare_a_frozen_subclass():
    @dataclass(frozen=True, kw_only=True)
    class Timed(Applied):
        seconds: float

    assert Timed(index=7, term=2, result=None, seconds=0.5).index == 7


def test_entry_that_a_state_machine_pickled_still_loads():
    assert pickle.loads(PICKLED_ENTRY) == Entry(index=7, term=2, kind=EntryKind.COMMAND, stamp=9, payload=b"put")
