"""dwctl run in this process, with a home of its own and a node that answers what the test says."""

import io
import json
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from dwctl import session
from dwctl.main import run_command_line
from tests.support.cli.scripted_node import Node, Ran


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    for name in ("DWCTL_CLUSTER", "COLUMNS", "NO_COLOR"):
        monkeypatch.delenv(name, raising=False)
    return tmp_path / "config"


@pytest.fixture
def dwctl(capfd: pytest.CaptureFixture[str]) -> Callable[..., Ran]:
    def run(*arguments: str) -> Ran:
        code = run_command_line(list(arguments))
        said = capfd.readouterr()
        return Ran(int(code), said.out, said.err)

    return run


@pytest.fixture
def person(monkeypatch: pytest.MonkeyPatch) -> None:
    """Somebody at a terminal who answers yes to whatever is asked."""
    monkeypatch.setattr("dwctl.output.can_ask", lambda: True)
    monkeypatch.setattr(sys, "stdin", io.StringIO("y\n" * 10))


@pytest.fixture
def cluster(tmp_path: Path) -> Path:
    """A cluster.json."""
    path = tmp_path / "lab" / "cluster.json"
    path.parent.mkdir()
    nodes = [{"id": "00000000000000a1", "name": "n1", "grpc": "127.0.0.1:1"}]
    operator = {"authority": "a.pem", "certificate": "o.pem", "key": "o.key"}
    path.write_text(json.dumps({"nodes": nodes, "operator": operator}))
    return path


@pytest.fixture
def node(cluster: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    """Answers for the current cluster."""
    made = Node()

    @contextmanager
    def connected(_cluster: object) -> Iterator[Node]:
        yield made

    monkeypatch.setattr(session, "connected", connected)
    monkeypatch.setenv("DWCTL_CLUSTER", str(cluster))
    return made
