"""This tree on the data of every release: `dwd about`, `dwd trial` and `dwd migrate`, and data of other series."""

import json
import re
import shutil
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest
from typer.testing import CliRunner

from dwd.base.errors import VersionRefused
from dwd.base.ids import ClusterId, NodeId, parse_hex_id
from dwd.base.releases import SERIES, THIS, THIS_SERIES, Series
from dwd.meta.core.command_versions import version_needed_error
from dwd.node.cli import app
from dwd.node.config.load import load
from dwd.node.data_dir import formats
from dwd.node.data_dir.data_marker import read_marker, write_marker
from dwd.node.data_dir.formats import FORMATS, MIGRATIONS
from dwd.node.data_dir.paths import lock_data_dir, paths_of
from dwd.runtime.clock import SystemClock
from dwd.runtime.os_files import OsFiles
from tests.golden.nodes import RELEASES, unpack

FIRST = SERIES[0]
NOW = THIS_SERIES.version


class Golden:
    """A released node's directories, with a settings file of that time."""

    def __init__(self, root: Path) -> None:
        self.root, self.config = root, root / "dwd.toml"
        self.config.write_text(
            f'[node]\nname = "a"\ndata_dir = "{root}/data"\nidentity_dir = "{root}/identity"\n'
            '[listen]\ngrpc = "127.0.0.1:0"\ns3 = "127.0.0.1:0"\nadmin = "127.0.0.1:0"\n'
            "[sql]  # for Grafana\nidle_minutes = 5\n"
        )
        self.paths = paths_of(load(self.config, {}))
        self.marker = read_marker(OsFiles(), self.paths.data_marker)

    def dwd(self, *arguments: str, code: int = 0) -> Any:
        ran = CliRunner().invoke(app, [*arguments, "--config", str(self.config), "--json"], catch_exceptions=False)
        assert ran.exit_code == code, ran.output
        return json.loads(ran.stdout)

    def reach(self, version: int) -> None:
        write_marker(
            OsFiles(), self.paths.data_marker, cluster=self.marker.cluster, node=self.marker.node, version=version
        )

    def claim(self) -> Any:
        node = NodeId(parse_hex_id(self.marker.node))
        return lock_data_dir(OsFiles(), self.paths, cluster=ClusterId(self.marker.cluster), node=node)

    def contents(self) -> dict[Path, bytes]:
        """SQLite's shared memory is no content, and neither is an empty file."""
        files = (path for path in self.root.rglob("*") if path.is_file() and not path.name.endswith("-shm"))
        return {path: content for path in files if (content := path.read_bytes())}

    def lose_power(self) -> None:
        """The databases fall back to their last checkpoint, and only the Raft log has the rest."""
        for path in self.paths.groups.rglob("state.db-*"):
            path.unlink()


@pytest.fixture(scope="module", params=RELEASES)
def unpacked(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, int]:
    root = tmp_path_factory.mktemp("golden")
    return root, unpack(request.param, root)["unix_ms"]


@pytest.fixture
def golden(unpacked: tuple[Path, int], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Golden:
    monkeypatch.setattr(SystemClock, "unix_ms", lambda _clock: unpacked[1])
    monkeypatch.setattr("dwd.runtime.observability.logs.configure", lambda **_: None)
    monkeypatch.setattr("gc.freeze", lambda: None)
    return Golden(Path(shutil.copytree(unpacked[0], tmp_path / "node")))


def unknown_command(_encoded: bytes) -> None:
    raise VersionRefused("meta.unknown_kind", "this daemon does not support this type of command")


def test_about_tells_the_series_and_every_format(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gc.freeze", lambda: None)
    told = json.loads(CliRunner().invoke(app, ["about", "--json"]).stdout)
    assert Series(name=told["series"], follows=told["follows"], version=told["version"]) == THIS_SERIES
    assert (told["release"], len(told["formats"]), len(told["migrations"])) == (
        str(THIS),
        len(FORMATS),
        len(MIGRATIONS),
    )


def test_table_of_formats_names_every_module_that_declares_one() -> None:
    root, declares = Path(formats.__file__).parents[2], re.compile(r"^(FORMAT|SCHEMA)(_VERSION)? = [b\d]", re.MULTILINE)
    listed = {Path(str(one.__file__)) for one in vars(formats).values() if isinstance(one, ModuleType)}
    assert {path for path in root.glob("dwd/**/*.py") if declares.search(path.read_text())} <= listed


def test_trial_opens_everything_and_changes_nothing_when_a_release_left_it(golden: Golden) -> None:
    golden.lose_power()
    before = golden.contents()
    verdict = golden.dwd("trial")
    assert (verdict["faults"], verdict["notes"]) == ([], [])
    assert (verdict["tried"]["groups"], verdict["tried"]["devices"]) == (3, 1)
    assert verdict["tried"]["entries"] >= 4
    assert verdict["tried"]["fragments"] >= 2
    assert golden.contents() == before


@pytest.mark.parametrize(
    ("target", "value", "said"),
    [
        ("dwd.runtime.journal.segments.FORMAT_VERSION", 0, "the log: segment 1 has format 1"),
        ("dwd.meta.store.database.SCHEMA_VERSION", 0, "group 0: the database has schema version 1"),
        (
            "dwd.meta.codec._commands.parse",
            unknown_command,
            "group 1: this daemon does not support this type of command",
        ),
        ("dwd.blocks.devices.marker.FORMAT", 0, "d0 has format 1"),
        ("dwd.blocks.devices.volumes.fragment.FORMAT", 0, "unsupported fragment version 1"),
    ],
)
def test_trial_names_the_fault_when_this_binary_lacks_a_format(
    golden: Golden, monkeypatch: pytest.MonkeyPatch, target: str, value: object, said: str
) -> None:
    golden.lose_power()
    monkeypatch.setattr(target, value)
    assert any(said in fault["message"] for fault in golden.dwd("trial", code=2)["faults"])


def test_examination_tells_the_series_and_goes_on_to_the_trial(golden: Golden, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.blocks.devices.marker.FORMAT", 0)
    told = golden.dwd("examine", code=2)
    assert Series(name=told["series"], follows=told["follows"], version=told["version"]) == THIS_SERIES
    assert "d0 has format 1" in told["faults"][0]["message"]


def test_trial_says_what_it_left_out_when_the_data_is_too_large(
    golden: Golden, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dwd.node.upgrade.images.COPY_BYTES_MAX", 0)
    monkeypatch.setattr("dwd.runtime.portable._FICLONE", 0)
    assert sum("was not fully tested" in note for note in golden.dwd("trial")["notes"]) == 5
    monkeypatch.setattr("dwd.meta.store.database.SCHEMA_VERSION", 0)
    assert len(golden.dwd("trial", code=2)["faults"]) == 3


def test_migrate_renames_settings_and_keeps_the_rest_of_the_file(golden: Golden) -> None:
    golden.config.chmod(0o640)
    text = golden.config.read_text()
    assert [one["path"] for one in golden.dwd("check-config")["warnings"]] == ["sql"]
    assert (golden.dwd("migrate", "--dry-run")["renamed"], golden.config.read_text()) == ({"sql": "postgres"}, text)
    assert golden.dwd("migrate")["renamed"] == {"sql": "postgres"}
    assert golden.config.read_text() == text.replace("[sql]", "[postgres]")
    assert (golden.config.stat().st_mode & 0o777, golden.dwd("migrate")["renamed"]) == (0o640, {})


def test_marker_has_the_first_format_only_while_the_first_series_can_run(golden: Golden) -> None:
    golden.reach(NOW)
    assert json.loads(golden.paths.data_marker.read_text())["format"] == f"2 (finalised at dwd {THIS_SERIES.name})"
    golden.claim().release()
    golden.reach(FIRST.version)
    assert json.loads(golden.paths.data_marker.read_text())["format"] == 1


def test_data_is_refused_when_it_is_finalised_at_a_later_series(golden: Golden) -> None:
    later = json.loads(golden.paths.data_marker.read_text()) | {
        "format": "2 (later)",
        "version": NOW + 1,
        "series": "9.0",
    }
    golden.paths.data_marker.write_text(json.dumps(later))
    with pytest.raises(VersionRefused, match=r"is finalized at dwd 9\.0 .*release\.finalized"):
        golden.claim()
    for command in ("trial", "check-config", "examine"):
        (fault,) = golden.dwd(command, code=2)["faults"]
        assert "run dwd 9.0" in fault["hint"]


def test_data_opens_when_it_is_two_series_behind(golden: Golden) -> None:
    golden.reach(FIRST.version)
    golden.claim().release()
    assert read_marker(OsFiles(), golden.paths.data_marker).version == FIRST.version


def test_gate_says_how_it_opens_when_a_feature_is_used_too_early() -> None:
    assert version_needed_error("that", NOW).hint.endswith(f"dwd {THIS_SERIES.name}, then run `dwctl upgrade finalize`")
    assert "automatically" in version_needed_error("that", FIRST.version).hint
