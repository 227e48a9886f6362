"""The plan of a node job names the arguments that it ignores."""

from __future__ import annotations

from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from dwd.cluster.decommission import drain


@pytest.mark.parametrize("kind", [drain.DrainKind, drain.UndrainKind])
async def test_an_unknown_argument_is_a_warning(kind: type, monkeypatch: pytest.MonkeyPatch) -> None:
    node = Mock(node=1)
    node.name = "n1"
    monkeypatch.setattr(drain, "node_alone", Mock(return_value=node))
    monkeypatch.setattr(drain, "check_departure", Mock(return_value=()))
    planner = kind(MagicMock(departure=AsyncMock()))
    plan = await planner.plan({"node": "n1", "successor": "n2"}, force=False)
    assert plan.warnings == ("unknown argument 'successor' is ignored",)
