"""One attempt to send, against local servers that behave and misbehave."""

import json
import re
from dataclasses import fields, replace
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.formats.audit.events import AuditEvent, Outcome
from dwd.base.formats.audit.records import Record
from dwd.features.audit.siem.core import elastic, splunk, syslog
from dwd.features.audit.siem.core.sinks import Receipt, Sink, SinkKind, validate_sink
from dwd.features.audit.siem.delivery import deliver
from tests.support.fakes.audit_nodes import act
from tests.support.fakes.memory_audit_log import MemoryAuditLog
from tests.support.fakes.sinks import Elastic, Splunk, Syslog
from tests.support.fakes.vendors import Fault, bytewise_answers
from tests.support.s3.certificate import self_signed

HEAD = re.compile(
    r'<(\d+)>1 \d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z prod dwd [0-9a-f]{16} write \[meta sequenceId="(\d+)"\] '
)
VENDORS = {SinkKind.SPLUNK: Splunk, SinkKind.ELASTIC: Elastic}


def records() -> list[Record]:
    trail = MemoryAuditLog()
    trail.note(act(1, user="user/ann", address="10.0.0.7", bucket="b", target='ü\n"k'))
    trail.note(act(2, outcome=Outcome.REFUSED, code="objects.access_denied"))
    return trail.records


def sink_at(kind: SinkKind, endpoint: str, **more: Any) -> Sink:
    return Sink(**{"name": "soc", "kind": kind, "endpoint": endpoint, "networks": ("127.0.0.1",), **more})


@pytest.mark.parametrize("kind", VENDORS)
async def test_events_arrive_with_the_fields_of_ecs(kind: SinkKind, tmp_path: Path) -> None:
    tls = self_signed(tmp_path)
    with VENDORS[kind](tls) as vendor, bytewise_answers():
        sink = validate_sink(sink_at(kind, vendor.endpoint, authority=tls[0].read_bytes()), vendor.key)
        assert await deliver(sink, vendor.key, records(), "prod") == Receipt(taken=2)
        assert "not trusted" in (await deliver(replace(sink, authority=b""), vendor.key, records(), "prod")).failure
    first, second = vendor.taken
    assert (first["user"], first["source"], first["dwd"]["target"]) == (
        {"name": "user/ann"},
        {"ip": "10.0.0.7"},
        'ü\n"k',
    )
    assert (second["event"]["outcome"], second["event"]["sequence"]) == ("failure", 2)
    assert second["error"] == {"code": "objects.access_denied"}


@pytest.mark.parametrize("kind", VENDORS)
async def test_nothing_counts_as_taken_when_the_sink_misbehaves(kind: SinkKind) -> None:
    with VENDORS[kind]() as vendor:
        sink = validate_sink(sink_at(kind, vendor.endpoint), vendor.key)
        for fault in Fault:
            vendor.fail(fault)
            got = await deliver(sink, vendor.key, records(), "prod", seconds=0.05 if fault is Fault.SILENCE else 30)
            assert (got.taken, bool(got.failure), got.blames_event) == (0, True, False), fault
            assert vendor.key not in got.failure
        assert (await deliver(sink, "wrong", records(), "prod")).failure
    assert "refused" in (await deliver(sink, vendor.key, records(), "prod")).failure


@pytest.mark.parametrize(
    "answer",
    [
        b"[]",
        b"[" * 100_000,
        b'{"code": false, "items": 2}',
        b'{"code": 9, "invalid-event-number": 99, "items": [{"create": {"status": 201}}]}',
        b'{"code": 6, "invalid-event-number": -1, "items": [null, {"create": {"status": 201}}]}',
    ],
    ids=range(5),
)
def test_rubbish_takes_nothing(answer: bytes) -> None:
    for got in (splunk.receipt(200, answer, 2), elastic.receipt(200, answer, 2)):
        assert (got.taken, bool(got.failure)) == (0, True)


@pytest.mark.parametrize("kind", SinkKind)
async def test_private_address_is_refused_unless_it_is_allowed(kind: SinkKind) -> None:
    sink = sink_at(kind, "https://127.0.0.1:9" if kind in VENDORS else "tls://127.0.0.1:9", networks=())
    assert "--allow-network" in (await deliver(sink, "", records(), "prod")).failure


async def test_syslog_and_cef_are_framed_as_the_rfcs_say(tmp_path: Path) -> None:
    tls = self_signed(tmp_path)
    with Syslog(tls) as server:
        for kind in (SinkKind.SYSLOG, SinkKind.CEF):
            sink = sink_at(kind, server.endpoint, authority=tls[0].read_bytes())
            assert await deliver(sink, "", records(), "prod") == Receipt(taken=2)
    assert [HEAD.findall(one) for one in server.taken] == [[("110", "1")], [("108", "2")]] * 2
    texts = [HEAD.sub("", one) for one in server.taken]
    assert json.loads(texts[0])["dwd"]["target"] == 'ü\n"k'
    assert (texts[2][:6], texts[3][:6]) == ("CEF:0|", "CEF:0|")


async def test_syslog_has_nothing_unless_it_read_to_the_end(tmp_path: Path) -> None:
    tls = self_signed(tmp_path)
    with Syslog(tls, clients=tls[0]) as server:
        sink, identity = sink_at(SinkKind.SYSLOG, server.endpoint, authority=tls[0].read_bytes()), tls[0].read_text()
        identity += tls[1].read_text()
        assert (await deliver(sink, "", records(), "prod")).failure
        assert await deliver(sink, identity, records(), "prod") == Receipt(taken=2)
        for fault in (Fault.RESET, Fault.GARBAGE, Fault.SILENCE):
            server.faults.append(fault)
            got = await deliver(sink, identity, records(), "prod", seconds=0.1 if fault is Fault.SILENCE else 30)
            assert (got.taken, bool(got.failure)) == (0, True), fault


@pytest.mark.parametrize(
    "wrong",
    [
        {"name": "No Name"},
        {"endpoint": "https://ann:hush@siem"},
        {"endpoint": "https://siem/hush"},
        {"endpoint": "https://siem:70000"},
        {"endpoint": "tls://siem"},
        {"endpoint": "http://siem", "networks": ()},
        {"networks": ("10.0.0.1/8",)},
        {"index": "../_cluster"},
        {"user": "ann"},
    ],
    ids=str,
)
def test_bad_sink_is_refused_without_quoting_it(wrong: dict[str, Any]) -> None:
    good = sink_at(SinkKind.SPLUNK, "https://SIEM/")
    assert validate_sink(good, "token").endpoint == "https://siem:443"
    with pytest.raises(InvalidArgument) as caught:
        validate_sink(replace(good, **wrong), "token")
    assert caught.value.hint
    assert "hush" not in caught.value.message + caught.value.hint


@pytest.mark.parametrize("code", [24, 25])
async def test_events_count_as_taken_when_splunk_is_nearly_full(code: int) -> None:
    with Splunk() as vendor:
        vendor.success_code = code
        got = await deliver(sink_at(SinkKind.SPLUNK, vendor.endpoint), vendor.key, records(), "prod")
    assert got == Receipt(taken=2)


@pytest.mark.parametrize("kind", [SinkKind.SYSLOG, SinkKind.CEF])
@pytest.mark.parametrize("size", [2_048, 8_000, 64_000])
def test_syslog_message_fits_when_every_text_is_huge(kind: SinkKind, size: int) -> None:
    trail = MemoryAuditLog()
    trail.note(replace(act(1), **{one.name: "😀=" * 3_000 for one in fields(AuditEvent) if one.type is str}))
    message = syslog.encode_frames(sink_at(kind, "", message_bytes_max=size), trail.records, "prod").partition(b" ")[2]
    assert size / 2 < len(message) <= size
    assert trail.records[0].hash.hex().encode() in message


@pytest.mark.parametrize("is_lost", [False, True])
async def test_splunk_with_acknowledgment_has_only_what_it_has_indexed(monkeypatch, is_lost: bool) -> None:
    monkeypatch.setattr("dwd.features.audit.siem.delivery.ACK_PAUSES_SECONDS", (0, 0))
    with Splunk() as vendor:
        vendor.unindexed, vendor.poison = [], "{" if is_lost else "\0"
        receipt = await deliver(sink_at(SinkKind.SPLUNK, vendor.endpoint), vendor.key, records(), "prod")
    assert (receipt.taken, len(vendor.taken), bool(receipt.failure)) == ((0, 0, True) if is_lost else (2, 2, False))
