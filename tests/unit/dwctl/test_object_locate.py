"""dwctl object locate."""

from __future__ import annotations

from collections.abc import Callable

from dwd.pb.admin.v1 import placement_pb2 as pb
from tests.unit.dwctl.conftest import Node, Ran


def test_locate_marks_fragments_that_are_away_and_names_the_next_page(node: Node, dwctl: Callable[..., Ran]) -> None:
    fragments = [
        pb.FragmentPlacement(node="n1", state="up"),
        pb.FragmentPlacement(node="n2", state="down"),
        pb.FragmentPlacement(state="missing"),
    ]
    block = pb.BlockPlacement(block="ab" * 16, profile="replica-3", state="exposed", fragments=fragments)
    node.answers["LocateObject"] = pb.ObjectPlacement(blocks=[block], next_offset=4096)
    ran = dwctl("object", "locate", "photos", "cat.jpg", "--version-id", "v1", "--offset", "7")
    assert "n1 n2(down) -(missing)" in ran.out
    assert "--offset 4096" in ran.err
    assert node.asked[-1][1] == pb.LocateObjectRequest(bucket="photos", key="cat.jpg", version="v1", offset=7)


def test_locate_names_the_shard_when_the_object_has_no_blocks(node: Node, dwctl: Callable[..., Ran]) -> None:
    node.answers["LocateObject"] = pb.ObjectPlacement(inline=True, shard=3)
    assert "its bytes lie in shard 3" in dwctl("object", "locate", "photos", "note").out
