"""Looks at the gateway workers of a real node."""

from typing import Any
from urllib.request import urlopen

from dwctl.context import read_cluster
from dwctl.session import as_document, connected
from tests.support.daemons.harness import until
from tests.support.daemons.install import Node


def metric(node: Node, name: str, label: str = "") -> float:
    """Returns the sum of the samples of that name in whose line `label` stands."""
    with urlopen(f"http://{node.admin}/metrics", timeout=60) as answer:
        lines = answer.read().decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(name) and label in line)


def workers(node: Node) -> list[dict[str, Any]]:
    with connected(read_cluster(node.operator / "cluster.json")) as client:
        reply = client.ask(client.stub.ListWorkers, client.pb.ListWorkersRequest())
    return [as_document(one) for one in reply.gateway_workers]


def wait_replaced(node: Node, why: str, state: str = "serving") -> None:
    """Returns once the first worker is in that state, after the process before it went for that reason."""
    until(f"{state} after: {why}", lambda: why in (one := workers(node)[0])["last_end"] and one["state"] == state)
