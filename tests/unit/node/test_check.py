"""`dwd check-config` about the node that is here, and beside its own running daemon."""

import json
import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from typer.testing import CliRunner

from dwd.base.ids import ClusterId, NodeId
from dwd.net.pki import identity
from dwd.node.cli import app
from dwd.node.config.load import load
from dwd.node.config.settings import Settings
from dwd.node.data_dir.paths import lock_data_dir, paths_of
from dwd.node.setup.check import find_config_faults
from dwd.runtime.clock import SystemClock, SystemRng
from dwd.runtime.config.paths import Paths
from dwd.runtime.os_files import OsFiles
from dwd.runtime.processes import find_lock_holder, listening_ports
from tests.support.node.initialization import init


@contextmanager
def listening() -> Iterator[int]:
    with socket.socket() as busy:
        busy.bind(("127.0.0.1", 0))
        busy.listen()
        yield busy.getsockname()[1]


def settings_of(root: Path, s3_port: int = 0) -> Settings:
    root.mkdir(exist_ok=True)
    env = {f"DWD_NODE_{name.upper()}_DIR": str(root / name) for name in ("data", "identity")}
    env |= {f"DWD_LISTEN_{name}": "127.0.0.1:0" for name in ("GRPC", "ADMIN")}
    return load(None, env | {"DWD_LISTEN_S3": f"127.0.0.1:{s3_port}", "DWD_NODE_NAME": root.name})


def places(settings: Settings) -> list[str]:
    return [fault.path for fault in find_config_faults(settings, OsFiles(), clock=SystemClock())]


def own(paths: Paths) -> tuple[ClusterId, NodeId]:
    who = identity.load(paths.identity, clock=SystemClock())
    return who.cluster_id, who.node_id


def test_ports_are_no_fault_when_this_nodes_own_daemon_has_them(tmp_path: Path) -> None:
    with listening() as port:
        settings = settings_of(tmp_path / "n1", port)
        init(settings)
        assert places(settings) == ["listen.s3"]
        cluster, node = own(paths_of(settings))
        claim = lock_data_dir(OsFiles(), paths_of(settings), cluster=cluster, node=node)
        assert places(settings) == []  # it is this process that listens, and that claimed the data
        claim.release()
        assert places(settings) == ["listen.s3"]


def test_a_port_is_a_fault_when_somebody_else_has_it_though_the_daemon_runs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with listening() as port:
        settings = settings_of(tmp_path / "n1", port)
        init(settings)
        cluster, node = own(paths_of(settings))
        claim = lock_data_dir(OsFiles(), paths_of(settings), cluster=cluster, node=node)
        monkeypatch.setattr("dwd.node.setup.check.listening_ports", lambda _process: frozenset({1}))
        assert places(settings) == ["listen.s3"]
        claim.release()


def test_data_of_another_node_are_a_fault(tmp_path: Path) -> None:
    first, second = settings_of(tmp_path / "n1"), settings_of(tmp_path / "n2")
    init(first)
    init(second)
    paths = paths_of(first)
    cluster, node = own(paths)
    lock_data_dir(OsFiles(), paths, cluster=cluster, node=node).release()
    assert places(first) == []
    mixed = load(
        None,
        {
            "DWD_NODE_DATA_DIR": str(paths.data),
            "DWD_NODE_IDENTITY_DIR": str(paths_of(second).identity),
            **{f"DWD_LISTEN_{name}": "127.0.0.1:0" for name in ("GRPC", "ADMIN", "S3")},
        },
    )
    (fault,) = find_config_faults(mixed, OsFiles(), clock=SystemClock())
    assert fault.path == "node.data_dir"
    assert "belongs to node" in fault.message
    assert fault.hint


def test_a_lock_is_nobodys_when_it_was_given_back(tmp_path: Path) -> None:
    paths = Paths(identity=tmp_path / "identity", data=tmp_path / "data")
    assert find_lock_holder(paths.lock) is None
    claim = lock_data_dir(OsFiles(), paths, cluster=ClusterId("ab" * 16), node=NodeId(SystemRng().bits(63)))
    assert find_lock_holder(paths.lock) == os.getpid()
    claim.release()
    assert find_lock_holder(paths.lock) is None


def test_ports_of_a_process_are_those_it_listens_at() -> None:
    with listening() as port:
        assert port in (listening_ports(os.getpid()) or ())
    assert port not in (listening_ports(os.getpid()) or ())


@pytest.mark.parametrize(("text", "path"), [("[raft]\ntick = 5\n", "raft.tick"), ("[raft\n", "")])
def test_faults_of_the_file_itself_are_json_too(tmp_path: Path, text: str, path: str) -> None:
    config = tmp_path / "dwd.toml"
    config.write_text(text)
    ran = CliRunner().invoke(app, ["check-config", "--config", str(config), "--json"], catch_exceptions=False)
    assert ran.exit_code == 2
    assert [fault["path"] for fault in json.loads(ran.stdout)["faults"]] == [path]
