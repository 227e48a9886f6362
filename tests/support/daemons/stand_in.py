"""Creates a node that stands in for MinIO, with a test's own configuration."""

from __future__ import annotations

from dwd.node.config.load import load
from dwd.node.setup.initialise import initialise
from dwd.runtime.clock import SystemClock, SystemRng
from tests.support.daemons.install import Node


def initialise_node(node: Node, *, as_minio: bool) -> None:
    settings, clock, rng = load(node.config, {}), SystemClock(), SystemRng()
    initialise(settings, cluster_name="hand", operator_dir=node.operator, clock=clock, rng=rng, as_minio=as_minio)
