"""What `dwd quickstart` makes, and what it refuses."""

import socket
from pathlib import Path

import pytest

from dwctl.dev.layout import free_ports
from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.exits import report
from dwd.net.keys.access_keys import AccessKey
from dwd.node.config.load import load
from dwd.node.config.settings import Settings
from dwd.node.setup.desired_state import DesiredState, read_desired_state
from dwd.node.setup.quickstart import prepare_store
from dwd.runtime.clock import SystemClock, SystemRng


@pytest.fixture
def listen() -> dict[str, str]:
    return {key: f"127.0.0.1:{port}" for key, port in zip(("s3", "admin", "grpc"), free_ports(3), strict=True)}


def make(folder: Path, listen: dict[str, str]) -> Settings:
    return prepare_store(folder, listen, {}, clock=SystemClock(), rng=SystemRng())


def test_store_keeps_its_key_and_addresses_when_started_again(tmp_path: Path, listen: dict[str, str]) -> None:
    folder = tmp_path / 'my "störe"'
    first = make(folder, listen)
    variables = (folder / "env").read_text()
    assert make(folder, {}) == first
    assert (folder / "env").read_text() == variables
    assert f"AWS_ENDPOINT_URL=http://{listen['s3']}" in variables
    assert (folder / "env").stat().st_mode & 0o777 == 0o600
    with pytest.raises(Conflict, match="a different address"):
        make(folder, {"grpc": "127.0.0.1:9"})
    moved = f"127.0.0.1:{free_ports(1)[0]}"
    assert str(make(folder, {"s3": moved}).listen.s3) == str(make(folder, {}).listen.s3) == moved
    with pytest.raises(Conflict, match="without MinIO compatibility"):
        prepare_store(folder, {}, {}, clock=SystemClock(), rng=SystemRng(), minio_compatible=True)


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


def read_variables(**values: str) -> DesiredState:
    environment = {f"DWD_QUICKSTART_{name}": value for name, value in values.items()}
    load(None, environment)
    return read_desired_state(environment)


def test_variables_and_secret_files_read_the_same_when_saved_on_windows(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("not for logs\r\n", "utf-16")
    desired = read_variables(ACCESS_KEY="ann\r", SECRET_KEY_FILE=str(tmp_path / "secret"), BUCKETS="abc, def,\r")
    assert desired == DesiredState(key=AccessKey(id="ann", secret="not for logs"), buckets=("abc", "def"))


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"ACCESS_KEY": "ann"}, "SECRET_KEY is empty or not set"),
        ({"ACCESS_KEY": "", "SECRET_KEY": ""}, "ACCESS_KEY is empty or not set"),
        ({"ACCESS_KEY": "ann", "SECRET_KEY": "hidden"}, "SECRET_KEY is not valid"),
        ({"ACCESS_KEY": "hidden/!", "SECRET_KEY": "long enough"}, "ACCESS_KEY is not valid"),
        ({"SECRET_KEY": "hidden", "SECRET_KEY_FILE": "file"}, "both"),
        ({"SECRET_KEY_FILE": "hidden"}, "cannot read the file in"),
        ({"SECRETKEY": "hidden"}, "did you mean DWD_QUICKSTART_SECRET_KEY"),
        ({"BUCKETS": "photos,My_Files"}, "'My_Files' in DWD_QUICKSTART_BUCKETS"),
    ],
)
def test_bad_variable_is_named_without_its_secret(values: dict[str, str], message: str) -> None:
    with pytest.raises(InvalidArgument, match=message) as caught:
        read_variables(**values)
    assert "hidden" not in report(caught.value)
