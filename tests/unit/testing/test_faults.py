"""Faults on order: the file's form, and that nothing but a development cluster takes them."""

import json
import subprocess
from pathlib import Path

import pytest

from dwctl.dev.processes import daemon
from dwd.base.errors import InvalidArgument, NoSpace
from dwd.base.ids import NodeId, hex_id
from dwd.node.config.load import load
from dwd.node.config.settings import Settings
from dwd.node.ports import Disk
from dwd.node.setup.initialise import initialise
from dwd.runtime.clock import SystemClock, SystemRng
from dwd.runtime.tasks import Tasks
from dwd.testing.faults import Faults, Rules, load_rules
from dwd.testing.files import MemoryFiles
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.waiting import until
from tests.support.testing_daemon import faulty_daemon

ONE, TWO = NodeId(1), NodeId(2)


def test_rules_are_read_when_the_file_has_some(tmp_path: Path) -> None:
    path = tmp_path / "faults.json"
    assert load_rules(path) == Rules()
    document = {
        "cut": [[hex_id(1), hex_id(2)]],
        "delay_ms": [[hex_id(2), hex_id(1), 5]],
        "clock_ms": {hex_id(1): -500},
        "full": [hex_id(2)],
        "slow_ms": {hex_id(1): 500},
    }
    path.write_text(json.dumps(document))
    assert load_rules(path) == Rules(
        cut=frozenset({(ONE, TWO)}),
        delay_ms={(TWO, ONE): 5.0},
        clock_ms={ONE: -500},
        full=frozenset({TWO}),
        slow_ms={ONE: 500.0},
    )


@pytest.mark.parametrize("text", ["", "[]", '{"cat": []}', '{"cut": [["1"]]}', '{"clock_ms": {"x": 1}}'])
def test_rules_are_refused_when_the_file_makes_no_sense(tmp_path: Path, text: str) -> None:
    (tmp_path / "faults.json").write_text(text)
    with pytest.raises(InvalidArgument):
        load_rules(tmp_path / "faults.json")


@pytest.mark.parametrize(
    "listen",
    [{"s3": "0.0.0.0:1"}, {"admin": "10.0.0.1:1"}, {"grpc": "[::]:1", "advertise": "127.0.0.1:1"}],
)
def test_faults_are_refused_when_the_node_listens_beyond_loopback(tmp_path: Path, listen: dict[str, str]) -> None:
    settings = Settings.model_validate({"listen": listen})
    with pytest.raises(InvalidArgument, match="development clusters"):
        Faults(tmp_path / "faults.json", settings, ONE, ManualClock())


async def test_clock_and_disk_obey_when_the_file_changes(tmp_path: Path) -> None:
    path, clock = tmp_path / "faults.json", ManualClock()
    faults = Faults(path, Settings(), ONE, clock)
    disk = faults.on(Disk(files=MemoryFiles()))
    file = disk.files.open(Path("/f"), create=True)
    file.write_at(0, [b"before"])
    async with Tasks("test", lambda name, error: None) as tasks:
        _ = tasks.spawn(faults.run(), name="faults")
        path.write_text(json.dumps({"clock_ms": {hex_id(1): 1000}, "full": [hex_id(1)]}))
        await until(lambda: faults.clock.unix_ms() != clock.unix_ms(), "the clock is skewed")
        assert faults.clock.unix_ms() == clock.unix_ms() + 1000
        with pytest.raises(NoSpace):
            file.write_at(6, [b"more"])
        path.write_text("not json at all")
        path.unlink()
        await until(lambda: faults.clock.unix_ms() == clock.unix_ms(), "the clock is right")
        file.write_at(6, [b"after"])


@pytest.mark.slow
def test_testing_daemon_is_refused_when_the_node_listens_beyond_loopback(tmp_path: Path) -> None:
    config, rules = tmp_path / "dwd.toml", tmp_path / "faults.json"
    config.write_text(f'[node]\ndata_dir = "{tmp_path}/data"\nidentity_dir = "{tmp_path}/identity"\n')
    initialise(load(config, {}), cluster_name="c", operator_dir=tmp_path / "op", clock=SystemClock(), rng=SystemRng())
    with config.open("a") as file:
        file.write('[listen]\ns3 = "0.0.0.0:1"\n')
    command = faulty_daemon("--config", str(config), "--faults", str(rules))
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 2
    assert "development clusters" in done.stderr


def test_product_takes_no_faults(tmp_path: Path) -> None:
    done = subprocess.run(
        daemon("run", "--faults", str(tmp_path / "faults.json")),
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert done.returncode == 2
    assert "No such option" in done.stderr
