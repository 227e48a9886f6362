"""dwctl failover history: it shows what is known of the data at risk, and no more."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from dwd.pb.admin.v1.failover_pb2 import FailoverInfo, ListFailoversReply
from tests.support.cli.scripted_node import Node, Ran


@pytest.mark.parametrize(
    ("changes", "at_least", "cells"),
    [(0, True, "\t-\tnot yet known\t"), (3, True, "\tat least 3, not yet known\t"), (0, False, "\t0\t")],
)
def test_lower_bound_is_shown_only_when_it_is_above_zero(
    dwctl: Callable[..., Ran], node: Node, changes: int, at_least: bool, cells: str
) -> None:
    found = FailoverInfo(rpo_seconds=changes, changes_at_risk=changes, at_least=at_least)
    node.answers["ListFailovers"] = ListFailoversReply(failovers=[found])
    assert cells in dwctl("failover", "history").out
