"""Several records and their events change in one command, or none does."""

from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from dwd.base import gates
from dwd.base.errors import Busy, DwError
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.core.control.events.commands import ListEvents, RecordEvent
from dwd.meta.core.control.records import table
from dwd.meta.core.control.records.commands import ABSENT, ListRecords, SetRecord, SetRecords
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.trash.buckets import KIND, PIECE_KIND
from tests.support.fakes.meta_group import Group

EVENT = RecordEvent(kind="alert.firing", text="Something is wrong")
NEW = SetRecord(path="b", body=b"2")


@pytest.fixture
def control(tmp_path: Path) -> Iterator[Group]:
    group = Group(tmp_path, CONTROL_GROUP)
    for version in range(2, table.TOGETHER_VERSION + 1):
        group.send(SetVersion(version=version))
    group.send(SetRecord(path="a", body=b"1"))
    yield group
    group.close()


def kept(control: Group) -> tuple[list[str], list[str]]:
    events = control.ask(ListEvents(kinds=("alert",))).events
    return [row.path for row in control.ask(ListRecords(prefix="")).records], [event.text for event in events]


def test_records_and_events_change_together(control: Group) -> None:
    control.send(SetRecords(records=(SetRecord(path="a", body=b""), NEW), events=(EVENT,)))
    assert kept(control) == (["b"], [EVENT.text])


@pytest.mark.parametrize(
    ("command", "code"),
    [
        (SetRecords(records=(NEW, SetRecord(path="a", body=b"", expected=ABSENT)), events=(EVENT,)), "record_changed"),
        (SetRecords(records=(NEW, NEW)), "record_twice"),
        (SetRecords(records=(NEW,), events=(EVENT, RecordEvent(kind="No Kind", text=""))), "kind"),
        (SetRecords(records=(NEW, SetRecord(path="c", body=b"3"))), "records"),
    ],
)
def test_nothing_changes_when_a_part_is_refused(
    control: Group, command: SetRecords, code: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(table, "RECORDS_MAX", 2)
    with pytest.raises(DwError) as refused:
        control.send(command)
    assert refused.value.code.endswith(f".{code}")
    assert kept(control) == (["a"], [])


def test_deleted_buckets_count_toward_the_limit_only_before_version_23(control: Group, monkeypatch) -> None:
    monkeypatch.setattr(table, "RECORDS_MAX", 2)
    deleted = tuple(SetRecord(path=f"{kind}/b/1", body=b"1") for kind in (KIND, PIECE_KIND))
    for version in range(table.TOGETHER_VERSION + 1, gates.UNCOUNTED_TRASH + 1):
        with pytest.raises(Busy):
            control.send(SetRecords(records=deleted))
        control.send(SetVersion(version=version))
    control.send(SetRecords(records=deleted))
    control.send(SetRecord(path="trash.emptied/b", body=b"1"))
    with pytest.raises(Busy):
        control.send(NEW)
    control.send(SetRecord(path=f"{KIND}/c/1", body=b"1"))


def test_no_range_is_counted_when_all_records_fit(monkeypatch) -> None:
    monkeypatch.setattr(table, "has_version", lambda *_: True)
    tx = Mock(rows=Mock(return_value=[(table.RECORDS_MAX - 1,)]))
    table._require_room(tx, [NEW], [None])
    tx.rows.assert_called_once_with("SELECT count(*) FROM records")
