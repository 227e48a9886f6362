"""dwctl failover history: it shows what is known of the data at risk, and no more."""

from collections.abc import Callable

import pytest

from dwd.pb.admin.v1.failover_pb2 import FailoverInfo, ListFailoversReply
from tests.support.cli.scripted_node import Node, Ran


@pytest.mark.parametrize(
    ("changes", "at_least", "cells"),
    [(0, True, "\t-\tnot yet known\t"), (3, True, "\tabout 3 (estimate)\t"), (0, False, "\t0\t")],
)
def test_estimate_is_shown_only_when_it_is_above_zero(
    dwctl: Callable[..., Ran], node: Node, changes: int, at_least: bool, cells: str
) -> None:
    found = FailoverInfo(rpo_seconds=changes, changes_at_risk=changes, at_least=at_least)
    node.answers["ListFailovers"] = ListFailoversReply(failovers=[found])
    assert cells in dwctl("failover", "history").out


@pytest.mark.parametrize(
    ("basis", "cells"), [("exact", "\t3.0 s\t3\t"), ("upper bound", "\tat most 3.0 s\tat most 3\t")]
)
def test_count_is_labeled_unless_it_is_exact(dwctl: Callable[..., Ran], node: Node, basis: str, cells: str) -> None:
    found = FailoverInfo(rpo_seconds=3, changes_at_risk=3, loss_basis=basis)
    node.answers["ListFailovers"] = ListFailoversReply(failovers=[found])
    assert cells in dwctl("failover", "history").out
