"""What `dwd quickstart` makes, and what it refuses."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest

from dwctl.dev.layout import free_ports
from dwd.base.errors import Conflict, InvalidArgument
from dwd.node.config.settings import Settings
from dwd.node.setup.quickstart import prepare
from dwd.runtime.clock import SystemClock, SystemRng


@pytest.fixture
def listen() -> dict[str, str]:
    return {key: f"127.0.0.1:{port}" for key, port in zip(("s3", "admin", "grpc"), free_ports(3), strict=True)}


def make(folder: Path, listen: dict[str, str]) -> Settings:
    return prepare(folder, listen, {}, clock=SystemClock(), rng=SystemRng())


def test_store_keeps_its_key_and_addresses_when_started_again(tmp_path: Path, listen: dict[str, str]) -> None:
    folder = tmp_path / 'my "störe"'
    first = make(folder, listen)
    variables = (folder / "env").read_text()
    assert make(folder, {}) == first
    assert (folder / "env").read_text() == variables
    assert f"AWS_ENDPOINT_URL=http://{listen['s3']}" in variables
    assert (folder / "env").stat().st_mode & 0o777 == 0o600
    with pytest.raises(Conflict, match="a different address"):
        make(folder, {"s3": "127.0.0.1:9"})
    with pytest.raises(Conflict, match="without MinIO compatibility"):
        prepare(folder, {}, {}, clock=SystemClock(), rng=SystemRng(), minio_compatible=True)


def test_first_keys_are_kept_when_the_store_was_moved_away(tmp_path: Path, listen: dict[str, str]) -> None:
    folder = tmp_path / "store"
    make(folder, listen)
    key = (folder / "operator" / "s3.json").read_text()
    (folder / "identity").rename(tmp_path / "identity")
    with pytest.raises(Conflict, match=r"identity of the store .* is missing"):
        make(folder, {})
    assert (folder / "operator" / "s3.json").read_text() == key


def test_nothing_is_made_when_a_port_is_taken(tmp_path: Path, listen: dict[str, str]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken, pytest.raises(InvalidArgument, match="cannot listen"):
        make(tmp_path / "store", listen | {"s3": f"127.0.0.1:{taken.getsockname()[1]}"})
    assert not list(tmp_path.iterdir())


def test_directory_is_refused_when_it_holds_other_files(tmp_path: Path, listen: dict[str, str]) -> None:
    (tmp_path / "env").write_text("mine")
    with pytest.raises(InvalidArgument, match="is not empty"):
        make(tmp_path, listen)
    assert [path.read_text() for path in tmp_path.iterdir()] == ["mine"]
