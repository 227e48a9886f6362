"""What each format of an export holds."""

import csv
import io
import json
import re
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import Unavailable
from dwd.base.formats.audit.events import RESTART_ACTION, Outcome
from dwd.base.formats.audit.verifier import Broken, verify
from dwd.features.audit.recording.core.queries import Query
from dwd.features.audit.retention.exports import Form, describe_missing_start, export
from dwd.features.audit.retention.wiring import retention_context
from dwd.features.compliance.reports.builder import reports
from tests.support.fakes.audit_retention_node import act, exported, hot_history
from tests.support.fakes.features import FakeContext
from tests.support.fakes.memory_audit_log import MemoryAuditLog


@pytest.fixture
async def trail() -> MemoryAuditLog:
    """The third act was told late."""
    made = MemoryAuditLog()
    for at_ms, user in ((10, "ann"), (20, "bob"), (5, "ann"), (30, "ann"), (40, "bob")):
        made.note(act(at_ms, user=user))
    await made.root_now()
    return made


def sequences(data: bytes) -> list[int]:
    return [line["sequence"] for line in map(json.loads, data.splitlines()) if "sequence" in line]


@pytest.mark.parametrize(
    ("since", "until", "wanted"), [(20, 40, [2, 3, 4]), (20, 0, [2, 3, 4, 5]), (0, 6, [3]), (50, 0, []), (6, 9, [])]
)
async def test_period_is_an_unbroken_run(trail: MemoryAuditLog, since: int, until: int, wanted: list[int]) -> None:
    data = await exported(hot_history(trail), since_ms=since, until_ms=until)
    found = verify([data], await trail.public_key())
    assert (sequences(data), found.selection, found.roots) == (wanted, "", int(5 in wanted))


async def test_selection_is_signed_and_says_what_it_is(trail: MemoryAuditLog) -> None:
    data, key = await exported(hot_history(trail), user="ann", since_ms=10), await trail.public_key()
    assert (sequences(data), verify([data], key).selection) == ([1, 4], "user=ann since=1970-01-01T00:00:00.010Z")
    header, _, *rest = data.splitlines(keepends=True)
    with pytest.raises(Broken, match="HashMismatch"):
        verify([header, *rest], key)


@pytest.mark.parametrize("user", ["ann ", "\u0430nn", "ann bucket=phi"])
async def test_selection_of_nobody_does_not_pass_for_that_of_somebody(trail: MemoryAuditLog, user: str) -> None:
    found = verify([await exported(hot_history(trail), user=user)], await trail.public_key())
    assert (found.records, found.selection.startswith("user='"), found.selection.isascii()) == (0, True, True)


async def test_export_has_a_root_signed_over_its_newest_records(trail: MemoryAuditLog) -> None:
    trail.note(act(50))
    found = verify([await exported(hot_history(trail))], await trail.public_key())
    assert (found.last, found.rooted) == (6, 6)


async def test_trail_is_exported_while_it_has_no_quorum(trail: MemoryAuditLog) -> None:
    trail.quorum = False
    assert sequences(await exported(hot_history(trail))) == [1, 2, 3, 4, 5]


async def test_no_cell_of_csv_is_a_formula() -> None:
    trail, hostile = MemoryAuditLog(), ("=1+1", "+1", "-1", "@SUM(A1)", "\t=1", "\r\n =1", "\uff1d1")
    for text in (*hostile, 'a";=1,\n'):
        trail.note(act(target=text))
    text = (await exported(hot_history(trail), Form.CSV)).decode()
    rows = list(csv.DictReader(io.StringIO(text, newline="")))
    assert [row["target"] for row in rows] == [*("'" + text for text in hostile), 'a";=1,\n']
    assert (rows[0]["sequence"], rows[0]["time"]) == ("1", "1970-01-01T00:00:00.001Z")


async def test_no_text_of_cef_begins_a_field_or_a_line() -> None:
    trail = MemoryAuditLog()
    trail.note(
        act(action="a|b\n", outcome=Outcome.REFUSED, target="x suser=root\\\nCEF:0\0", bucket="b", address="::1")
    )
    (line,) = (await exported(hot_history(trail), Form.CEF)).decode().splitlines()
    *header, extension = re.split(r"(?<!\\)\|", line)
    assert header[4:] == ["a\\|b\ufffd", "a\\|b\ufffd refused", "6"]
    keys = re.findall(r"(\w+)=", extension)
    assert keys == [
        "rt",
        "externalId",
        "deviceExternalId",
        "cat",
        "outcome",
        "c6a2",
        "fname",
        "fileHash",
        "cs1Label",
        "cs1",
    ]
    assert "fname=x suser\\=root\\\\\\nCEF:0\ufffd " in extension


async def test_export_without_a_quorum_says_so_and_is_no_evidence(trail: MemoryAuditLog) -> None:
    history = hot_history(trail)
    assert {piece.stale async for piece in export(history, Query())} == {False}
    trail.quorum = False
    assert {piece.stale async for piece in export(history, Query())} == {True}
    context: Any = FakeContext(components={retention_context: SimpleNamespace(history=history)})
    period: Any = SimpleNamespace(from_unix_ms=1, to_unix_ms=99)
    with pytest.raises(Unavailable, match="no quorum"):
        await anext(reports._stream_audit_export(context, period))


@pytest.mark.parametrize(("since", "until", "is_cut"), [(19, 0, True), (0, 19, True), (20, 0, False), (0, 0, False)])
@pytest.mark.parametrize("cause", ["expired", "previous log", ""])
async def test_period_that_begins_before_a_shortened_log_is_a_gap(monkeypatch, cause, since, until, is_cut) -> None:
    async def skip_first() -> int:
        return 2

    trail = MemoryAuditLog()
    history = hot_history(trail)
    if cause == "expired":
        trail.note(act(10))
        monkeypatch.setattr(history, "first", skip_first)
    trail.note(act(20, action=RESTART_ACTION) if cause == "previous log" else act(20))
    gaps = await describe_missing_start(history, Query(since_ms=since, until_ms=until))
    assert [cause in gap for gap in gaps] == ([True] if cause and is_cut else [])
