"""Control keeps every change of settings as a version."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP, NodeId
from dwd.meta.core.control.commands import RemoveNode, SetNodeStanding
from dwd.meta.core.control.events.commands import ListEvents
from dwd.meta.core.control.queries import GetTopology
from dwd.meta.core.control.rows import NodeStanding
from dwd.meta.core.control.settings import table
from dwd.meta.core.control.settings.commands import ChangeSettings, GetSettingsHistory, SettingEdit
from dwd.meta.core.migrations.commands import SetVersion
from tests.support.fakes.meta_group import Group
from tests.support.fakes.meta_nodes import add_node

OWN = "a@node/0000000000000001"


@pytest.fixture
def control(tmp_path: Path) -> Iterator[Group]:
    group = Group(tmp_path, CONTROL_GROUP)
    for version in range(2, table.VERSION + 1):
        group.send(SetVersion(version=version))
    group.send(add_node(1))
    yield group
    group.close()


def changing(texts: dict[str, str], expected: int | None = None) -> ChangeSettings:
    edits = tuple(SettingEdit(key=key, value=value) for key, value in texts.items())
    return ChangeSettings(edits=edits, by="ann", expected=expected)


def stored(control: Group) -> dict[str, str]:
    return {row.name: row.value for row in control.ask(GetTopology()).settings}


def test_change_is_one_version_with_events_unless_it_changes_nothing(control: Group) -> None:
    wishes = ({"a": "1", "b": "2"}, {"a": "1"}, {OWN: "3", "b": ""})
    assert [control.send(changing(texts)).count for texts in wishes] == [1, 1, 2]
    rows = [(row.version, row.key, row.before, row.after) for row in control.ask(GetSettingsHistory()).changes]
    assert rows == [(2, OWN, "", "3"), (2, "b", "2", ""), (1, "a", "", "1"), (1, "b", "", "2")]
    assert stored(control) == {"a": "1", OWN: "3"}
    events = control.ask(ListEvents(kinds=("setting",))).events
    assert [(one.by, one.text) for one in events[2:]] == [
        ("ann", "a of n1 was set to 3"),
        ("ann", "b was unset; it was 2"),
    ]


def test_no_edit_is_made_when_one_is_refused(control: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(table, "SETTINGS_MAX", 2)
    for command, code in (
        (changing({"a": "1"}, expected=1), "meta.settings_changed"),
        (changing({"a": "1", "b@node/0000000000000002": "1"}), "meta.no_such_node"),
        (changing({"a": "1", "b@bucket/none": "1"}), "objects.no_such_bucket"),
        (changing({"a": "1", "b": "1", "c": "1"}), "meta.settings"),
        (changing({f"k{n}": "1" for n in range(table.EDITS_MAX + 1)}), "meta.settings_edits"),
    ):
        with pytest.raises(DwError) as refused:
            control.send(command)
        assert (refused.value.code, stored(control)) == (code, {})


def test_oldest_versions_are_dropped_whole(control: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(table, "CHANGES_KEPT", 5)
    for number in range(1, 5):
        control.send(changing({"a": str(number), "b": str(number)}))
    assert [row.version for row in control.ask(GetSettingsHistory()).changes] == [4, 4, 3, 3]


def test_own_values_go_when_their_node_is_removed(control: Group) -> None:
    control.send(changing({"a": "1", OWN: "2"}))
    control.send(add_node(2))
    control.send(SetNodeStanding(node=NodeId(1), standing=NodeStanding.DRAINING))
    control.send(RemoveNode(node=NodeId(1)))
    assert stored(control) == {"a": "1"}
