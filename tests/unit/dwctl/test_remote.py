"""dwctl remote: keys are found where they are, and never printed."""

import io
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from dwd.pb.admin.v1 import remotes_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
SECRET = "a very secret key"


@pytest.fixture(autouse=True)
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, node: Node) -> Path:
    """A machine without keys of its own."""
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_REGION", "AWS_ENDPOINT_URL"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "credentials"))
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    node.answers["SetRemote"] = pb.RemoteInfo(name="m", region="us-east-1", source="stored", access_key="AKID")
    return tmp_path


def sent(node: Node) -> pb.SetRemoteRequest:
    method, request = node.asked[-1]
    assert method == "SetRemote"
    found: pb.SetRemoteRequest = request
    return found


def test_secret_comes_from_a_file_or_standard_input(
    dwctl: Dwctl, node: Node, machine: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (machine / "secret").write_text(SECRET + "\nmore")
    ran = dwctl("remote", "add", "m", "--access-key", "AKID", "--secret-file", str(machine / "secret"))
    assert (ran.code, sent(node).secret_key) == (0, SECRET)
    assert SECRET not in ran.out + ran.err
    monkeypatch.setattr(sys, "stdin", io.StringIO("typed\n"))
    assert dwctl("remote", "add", "m", "--access-key", "AKID", "--secret-file", "-").code == 0
    assert sent(node).secret_key == "typed"


def test_profile_brings_region_and_endpoint_along(dwctl: Dwctl, node: Node, machine: Path) -> None:
    (machine / "credentials").write_text(f"[minio]\naws_access_key_id=AKID\naws_secret_access_key={SECRET}\n")
    (machine / "config").write_text("[profile minio]\nendpoint_url=http://minio:9000\nregion=eu-west-1\n")
    assert dwctl("remote", "add", "m", "--profile", "minio").code == 0
    assert (sent(node).endpoint, sent(node).region, sent(node).source) == ("http://minio:9000", "eu-west-1", "stored")
    assert dwctl("remote", "add", "m", "--profile", "minio", "--region", "r").code == 0
    assert sent(node).region == "r"


def test_environment_is_looked_at_when_nothing_is_said(
    dwctl: Dwctl, node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert dwctl("remote", "add", "m").code == 2
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "AKID")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET)
    assert dwctl("remote", "add", "m").code == 0
    assert sent(node).secret_key == SECRET


def test_nodes_may_have_the_keys(dwctl: Dwctl, node: Node) -> None:
    assert dwctl("remote", "add", "m", "--node-profile", "prod").code == 0
    assert (sent(node).source, sent(node).profile, sent(node).secret_key) == ("profile", "prod", "")
    assert dwctl("remote", "add", "m", "--node-environment").code == 0
    assert sent(node).source == "environment"
    assert dwctl("remote", "add", "m", "--node-environment", "--profile", "p").code == 2


@pytest.mark.parametrize(
    ("options", "code"),
    [
        (("--access-key", "A"), 2),
        (("--secret-file", "f"), 2),
        (("--access-key", "A", "--secret-file", "nowhere"), 3),
        (("--profile", "none"), 3),
        (("--node-profile", "p", "--ca", "nowhere"), 3),
    ],
)
def test_what_is_missing_is_said(dwctl: Dwctl, node: Node, options: tuple[str, ...], code: int) -> None:
    assert dwctl("remote", "add", "m", *options).code == code
    assert node.asked == []


def test_remotes_are_listed_with_where_their_keys_are(dwctl: Dwctl, node: Node) -> None:
    remotes = [
        pb.RemoteInfo(name="a", region="r", source="stored", access_key="AKID"),
        pb.RemoteInfo(name="b", endpoint="http://m", region="r", source="profile", profile="p"),
    ]
    node.answers["ListRemotes"] = pb.ListRemotesReply(remotes=remotes)
    rows = [line.split("\t")[:4] for line in dwctl("remote", "list").out.splitlines()]
    assert rows[-2:] == [["a", "AWS", "r", "AKID"], ["b", "http://m", "r", "from each node's profile p"]]
