"""Development clusters under supervisors, as far as no process is needed."""

from pathlib import Path

import pytest

from dwctl.dev.commands import parse_supervision
from dwctl.dev.layout import DevFolder, Supervision, free_ports, load_plan, make_plan
from dwd.base.errors import Conflict, InvalidArgument, NotFound
from dwd.base.installation import SUPERVISOR_PORT_OFFSET


@pytest.fixture
def slots(tmp_path: Path) -> Path:
    for name in ("1.10.0", "1.9.0", ".new-1.0.0"):
        (tmp_path / "slots" / name / "bin" / "python").mkdir(parents=True)
    return tmp_path / "slots"


def test_oldest_slot_founds_the_cluster_and_the_plan_remembers_it(tmp_path: Path, slots: Path) -> None:
    folder = DevFolder(root=tmp_path)
    make_plan(folder, nodes=1, profile="auto", supervision=parse_supervision(folder, slots, ""))
    assert load_plan(folder).supervision == Supervision(slots=str(slots), release="1.9.0")


def test_slots_are_refused_when_they_do_not_fit(tmp_path: Path, slots: Path) -> None:
    folder = DevFolder(root=tmp_path)
    with pytest.raises(NotFound):
        parse_supervision(folder, slots, "1.0.0")
    with pytest.raises(InvalidArgument):
        parse_supervision(folder, None, "1.9.0")
    make_plan(folder, nodes=1, profile="auto")
    with pytest.raises(Conflict):
        parse_supervision(folder, slots, "")


def test_ports_of_supervisors_are_not_handed_out() -> None:
    ports = free_ports(6, supervised=True)
    assert {port + SUPERVISOR_PORT_OFFSET for port in ports}.isdisjoint([*ports, *free_ports(3)])
