"""Nodes that change their addresses find each other again by themselves, whatever became of the quorum."""

import re
import socket
from collections.abc import Callable, Sequence
from typing import Any

import pytest

from dwctl.dev.layout import free_ports
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Cluster, until
from tests.support.sampling import by_form

BUCKET = "movers"
SAFETY = 4


def move(cluster: Cluster, names: Sequence[str], *, host: str = "127.0.0.1", seeds: Sequence[str] = ()) -> list[str]:
    """Edit the ports in the settings of stopped nodes; their new gRPC addresses."""
    ports = iter(free_ports(3 * len(names)))
    moved = []
    for name in names:
        path = cluster.config(name)
        grpc, s3, admin = (next(ports) for _ in range(3))
        listen = f'[listen]\ngrpc = "127.0.0.1:{grpc}"\ns3 = "127.0.0.1:{s3}"\nadmin = "127.0.0.1:{admin}"\n'
        if host != "127.0.0.1":
            listen += f'advertise = "{host}:{grpc}"\n'
        text = re.sub(r"\[listen\]\n(\w+ = .*\n)+", listen, path.read_text())
        text = re.sub(r"seeds = .*", "seeds = [" + ", ".join(f'"{seed}"' for seed in seeds) + "]", text)
        path.write_text(text)
        moved.append(f"{host}:{grpc}")
    return moved


def puts_and_gets(cluster: Cluster, key: str) -> None:
    """Every node serves, and has what was stored at first."""
    document = cluster.dwctl("dev", "status", "--dir", str(cluster.root)).good().json
    for node in document["nodes"]:
        client = client_at(cluster.document["s3"], f"http://{node['s3']}")
        until(f"{node['name']} takes writes", lambda c=client: c.put_object(Bucket=BUCKET, Key=key, Body=b"new"))
        assert client.get_object(Bucket=BUCKET, Key="settled")["Body"].read() == b"settled"


def committed(cluster: Cluster) -> dict[str, str]:
    found: dict[str, Any] = cluster.status()
    return {node["name"]: node["grpc"] for node in found["nodes"]}


@pytest.mark.slow
def test_a_node_is_found_again_when_it_comes_back_under_another_name(cluster: Cluster) -> None:
    path, known = cluster.config("n5"), cluster.node("n5")["grpc"]
    settings = path.read_text()
    for place in (known.replace("127.0.0.1", "localhost"), known):
        cluster.act("stop", "n5")
        path.write_text(settings.replace("[listen]\n", f'[listen]\nadvertise = "{place}"\n'))
        cluster.act("start", "n5")
        until("control says so", lambda at=place: committed(cluster)["n5"] == at)
        cluster.wait_healthy()


@pytest.mark.campaign
def test_a_cluster_serves_again_by_itself_after_its_nodes_changed_their_addresses(
    make_cluster: Callable[..., Cluster],
) -> None:
    cluster = make_cluster(by_form(short=3, long=5))
    names = list(cluster.names)
    last, majority = names[-1], names[: len(names) // 2 + 1]
    s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"])
    s3.create_bucket(Bucket=BUCKET)
    s3.put_object(Bucket=BUCKET, Key="settled", Body=b"settled")

    # One node, by another host name, while there is a leader.
    cluster.act("stop", last)
    (place,) = move(cluster, [last], host="localhost")
    cluster.act("start", last)
    until("control says so", lambda: committed(cluster)[last] == place)

    # A majority of the voters at once.
    cluster.act("stop", *majority)
    moved = move(cluster, majority)
    cluster.start_all(majority)
    puts_and_gets(cluster, "after-majority")
    until("control says so", lambda: [committed(cluster)[name] for name in majority] == moved)

    # Every node at once, and none knows where another is: nobody is to be given up for that.
    cluster.act("stop", *names)
    places = move(cluster, names)
    starting = [cluster.launch(name) for name in names]
    for place in places:  # the search for nodes finds those that listen
        until(f"{place} listens", lambda at=place: listens(at))
    refused = until("a node answers", lambda: recovery_refused(cluster))
    assert "answer" in refused or "elect" in refused, refused
    for process in starting:
        out, err = process.communicate(timeout=180)
        assert process.returncode == 0, out + err
    puts_and_gets(cluster, "after-all")


def listens(address: str) -> bool:
    host, _, port = address.rpartition(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


def recovery_refused(cluster: Cluster) -> str:
    ran = cluster.dwctl("cluster", "recover", "plan")
    assert ran.code in {SAFETY, 5}, ran
    return ran.err if ran.code == SAFETY else ""
