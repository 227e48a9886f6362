"""Builds the replies that dwctl gets from a mock server."""

from typing import Any

import pytest

from dwctl import live_view
from dwd.pb.admin.v1 import consensus_pb2 as pb
from tests.support.cli.scripted_node import Node


def answer_in_turn(node: Node, monkeypatch: pytest.MonkeyPatch, *answers: Any) -> list[Any]:
    """Returns the list that gathers the requests."""
    left, asked = list(answers), []

    def ask(_method: str, request: Any, **_options: object) -> Any:
        asked.append(request)
        if isinstance(answer := left.pop(0), BaseException):
            raise answer
        return answer

    monkeypatch.setattr(node, "ask", ask)
    monkeypatch.setattr(live_view, "REFRESH_SECONDS", 0)
    return asked


def member(number: int, **facts: Any) -> pb.RaftMember:
    own = pb.RaftReplica(applied_index=40, first_index=3, last_index=41, log_bytes=2048, term=5, state_hash="ab" * 16)
    known: dict[str, Any] = {"state": "replicate", "match_index": 41, "role": "voter", "own": own, **facts}
    return pb.RaftMember(node=f"id{number}", replica=f"{number:016x}", **known)


def group(number: int, *members: pb.RaftMember, **facts: Any) -> pb.RaftGroup:
    known: dict[str, Any] = {"kind": "shard", "leader": "id1", "term": 5, "commit_index": 41, **facts}
    found = members or (member(1, state="leader"), member(2), member(3))
    return pb.RaftGroup(group=number, members=found, **known)


def status(*groups: pb.RaftGroup) -> pb.RaftStatusReply:
    nodes = [pb.RaftNode(id=f"id{n}", name=f"n{n}", state="up") for n in (1, 2, 3)]
    return pb.RaftStatusReply(nodes=nodes, groups=groups)
