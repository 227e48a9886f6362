"""The context that `dwd operator-issue` writes."""

import json
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.api.admin.rpc.issue_client import OperatorGrant
from dwd.base.ids import NodeId, hex_id
from dwd.node.config.settings import Settings
from dwd.node.identity import operator_issue
from dwd.runtime.clock import SystemClock
from dwd.runtime.config.values import Address


async def test_context_has_the_present_addresses_when_the_cluster_lists_the_former_ones(
    settings: Settings, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    listen = settings.listen.model_copy(update={"s3": Address.parse("0.0.0.0:7481")})
    settings = settings.model_copy(update={"listen": listen})
    former = {"grpc": "127.0.0.9:1", "s3": "127.0.0.9:2", "admin": "127.0.0.9:3"}
    nodes = tuple({"id": hex_id(NodeId(number)), "name": f"n{number}", **former} for number in (1, 2))
    admitted = OperatorGrant(
        name="ann", role="admin", expires_unix_ms=1, cluster_name="c", nodes=nodes, certificate=b"", authority=b""
    )
    monkeypatch.setattr(operator_issue, "ask_for_operator", AsyncMock(return_value=admitted))
    monkeypatch.setattr(operator_issue.identities, "load", Mock(return_value=Mock(node_id=NodeId(1))))
    await operator_issue.issue_operator_certificate(settings, "ann", "admin", tmp_path, clock=SystemClock())
    own, other = json.loads((tmp_path / "cluster.json").read_text())["nodes"]
    assert [own[name] for name in former] == ["127.0.0.1:7400", "0.0.0.0:7481", "127.0.0.1:7490"]
    assert {name: other[name] for name in former} == former
