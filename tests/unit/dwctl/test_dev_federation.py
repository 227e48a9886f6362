"""The plan of a development federation, and its real relay between sockets that stand for daemons."""

import json
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from dwctl import context
from dwctl.dev import cluster, federation, processes
from dwctl.dev.federation_plan import RELAY, FederationSpec, parse_region_names, plan_federation
from dwctl.dev.layout import DevFolder, load_plan, make_plan
from dwctl.dev.selection import select_daemons
from dwd.base.errors import InvalidArgument, NotFound
from dwd.runtime.clock import SystemClock
from tests.support.cli.scripted_node import Ran
from tests.support.fakes.waiting import PATIENCE_SECONDS

Dwctl = Callable[..., Ran]
Link = Callable[..., Any]


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DevFolder]:
    made = DevFolder(root=tmp_path_factory.mktemp("federation"))
    plan_federation(made, FederationSpec(regions=("eu", "us", "ap"), nodes=2))
    yield made
    processes.stop(made, [RELAY])


@pytest.fixture
def link(folder: DevFolder, dwctl: Dwctl) -> Link:
    """Runs `dwctl dev link`, beginning with healed links."""
    federation.start_relay(folder)
    return lambda *words: json.loads(dwctl("dev", "link", *words, "--dir", str(folder.root), "--json").out)["links"]


@contextmanager
def call(folder: DevFolder, source: str, target: str) -> Iterator[tuple[socket.socket, socket.socket]]:
    """Yields both ends of a connection that `source` makes to the first node of `target`."""
    listens = load_plan(folder.region(target)).nodes[0].regions
    dials = next(proxy for proxy in load_plan(folder.region(source)).proxies if proxy.startswith(target))
    server_at, relay_at = (("127.0.0.1", int(address.rpartition(":")[2])) for address in (listens, dials))
    with socket.create_server(server_at) as server, socket.create_connection(relay_at, PATIENCE_SECONDS) as caller:
        server.settimeout(PATIENCE_SECONDS)
        with server.accept()[0] as called:
            called.settimeout(PATIENCE_SECONDS)
            yield caller, called


def echo(ends: tuple[socket.socket, socket.socket], data: bytes = b"ping") -> None:
    for sender, receiver in (ends, ends[::-1]):
        sender.sendall(data)
        with receiver.makefile("rb") as stream:
            assert stream.read(len(data)) == data


@pytest.mark.parametrize("verb", [("cut", "EU", "US"), ("one-way", "eu", "us")])
def test_bytes_wait_until_healing_when_their_way_is_cut(folder: DevFolder, link: Link, verb: tuple[str, ...]) -> None:
    with call(folder, "us", "eu") as lost, call(folder, "eu", "ap" if "cut" in verb else "us") as spared:
        link(*verb)
        before = sum(way["carried_bytes"] for way in link("show"))
        lost[0].sendall(b"x")
        echo(spared)
        assert sum(way["carried_bytes"] for way in link("show")) == before + 2 * len(b"ping")
        link("heal")
        assert lost[1].recv(1) == b"x"


def test_both_ends_are_closed_when_a_region_is_cut_with_reset(folder: DevFolder, link: Link) -> None:
    with call(folder, "eu", "us") as ends:
        assert len(link("cut", "us", "--reset")) == 4
        for end in ends:
            with suppress(ConnectionResetError):
                assert end.recv(1) == b""


@pytest.mark.parametrize(("verb", "value"), [("delay", "200"), ("rate", "100KB/s")])
def test_bytes_take_their_time_when_a_link_is_slow(folder: DevFolder, link: Link, verb: str, value: str) -> None:
    clock = SystemClock()
    with call(folder, "eu", "us") as ends:
        link(verb, "eu", "us", value)
        began = clock.monotonic()
        echo(ends, bytes(range(256)) * 40)
        assert clock.monotonic() - began >= 0.19


@pytest.mark.usefixtures("link")
def test_down_ends_the_relay_and_link_says_so(folder: DevFolder, dwctl: Dwctl) -> None:
    assert len(federation.stop_federation(folder)[0]) == 6
    ran = dwctl("dev", "link", "cut", "eu", "--dir", str(folder.root))
    assert (ran.code, "dwctl dev up" in ran.err) == (5, True)


def test_a_region_or_one_of_its_nodes_is_chosen(folder: DevFolder) -> None:
    assert (select_daemons(folder, "us").names, select_daemons(folder, "us/2").label) == (["n1", "n2"], "us/n2")
    for wrong in ("n1", "us/n3", "us/"):
        with pytest.raises(NotFound):
            select_daemons(folder, wrong)


def test_a_witness_never_founds_the_federation() -> None:
    assert parse_region_names("3", "eu") == ("us", "ap", "eu")


@pytest.mark.parametrize(("said", "witness"), [("eu", ""), ("eu,eu", ""), ("eu,../x", ""), ("2", "ap"), ("1", "eu")])
def test_regions_that_cannot_be_made_are_refused(said: str, witness: str) -> None:
    with pytest.raises(InvalidArgument):
        parse_region_names(said, witness)


def test_no_federation_is_planned_over_a_cluster(tmp_path: Path) -> None:
    make_plan(DevFolder(root=tmp_path), nodes=1, profile="auto")
    with pytest.raises(InvalidArgument, match="already contains a cluster"):
        plan_federation(DevFolder(root=tmp_path), FederationSpec(regions=("eu", "us")))


def test_each_region_gets_a_context_and_no_other_is_replaced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "home"))
    monkeypatch.setattr(federation, "start_relay", lambda _: None)
    monkeypatch.setattr(federation, "_write_cluster_file", lambda *_: {})
    monkeypatch.setattr(cluster, "start_planned_nodes", lambda *_: None)
    made, spec, other = DevFolder(root=tmp_path / "data"), FederationSpec(regions=("eu", "us"), nodes=1), tmp_path / "o"
    plan_federation(made, spec)
    for path in (other, made.cluster, made.region("eu").cluster, made.region("us").cluster):
        path.touch()
    context.save_current_context("us", other)
    messages: list[str] = []
    federation.start_federation(made, spec, messages.append)
    assert context.list_contexts() == {
        "data": (str(made.cluster), True),
        "eu": (str(made.region("eu").cluster), False),
        "us": (str(other), False),
        "us-2": (str(made.region("us").cluster), False),
    }
    assert "the context of region us is us-2" in messages[-1]
