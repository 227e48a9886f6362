"""Configurations and plans that are larger than one message."""

import zlib

import pytest

from dwd.base.cluster_file import transfer
from dwd.base.errors import InvalidArgument
from dwd.base.limits import MESSAGE_BYTES_MAX
from dwd.features.apply.api.servicer import describe_plan
from dwd.features.apply.planner import Change, Plan
from dwd.pb.admin.v1.cluster_file_pb2 import ClusterFileRequest


def test_large_content_fits_a_message() -> None:
    text = "x" * MESSAGE_BYTES_MAX
    request = ClusterFileRequest(**transfer.pack_content(text))
    assert request.ByteSize() < MESSAGE_BYTES_MAX
    assert transfer.unpack_content(request.content, request.compressed_content) == text.encode()


def test_damaged_or_oversized_content_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transfer, "CONTENT_BYTES_MAX", 100)
    monkeypatch.setattr(transfer, "VALUES_MAX", 10)
    valid = zlib.compress(b"{}")
    for compressed in (b"junk", valid[:-1], valid * 2, zlib.compress(b"x" * 101), zlib.compress(b"[" * 11)):
        with pytest.raises(InvalidArgument):
            transfer.unpack_content("", compressed)


def test_large_plan_names_every_change_and_prefers_updates() -> None:
    fields = {"policy": "x" * 20_000}
    changes = [Change("create", "buckets", str(number), {}, fields) for number in range(500)]
    changes.append(Change("update", "buckets", "old", fields, {}))
    reply = describe_plan(Plan(changes=changes, notes=["x" * 100] * 100_000))
    assert reply.ByteSize() < MESSAGE_BYTES_MAX
    assert [change.abridged for change in reply.changes[499:]] == [True, False]
    assert reply.changes[-1].before == fields
