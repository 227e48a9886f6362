"""dwctl object locate, versions, restore and share."""

from collections.abc import Callable

from dwd.pb.admin.v1 import browsing_pb2
from dwd.pb.admin.v1 import placement_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran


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
    assert "its data is stored inline in shard 3" in dwctl("object", "locate", "photos", "note").out


def test_versions_shows_delete_markers_and_goes_on_within_the_key(node: Node, dwctl: Callable[..., Ran]) -> None:
    marker = browsing_pb2.ObjectVersion(version="v2", marker=True)
    node.answers["ListObjectVersions"] = browsing_pb2.ListObjectVersionsReply(
        versions=[marker], next_key="cat.jpg", next_version="v2"
    )
    ran = dwctl("object", "versions", "photos", "cat.jpg", "--after", "v3")
    asked = node.asked[-1][1]
    assert (asked.exact, asked.after_key, asked.after_version, ran.code) == (True, "cat.jpg", "v2", 1)
    assert "deleted" in ran.out
    assert "--after v2" in ran.err


def test_restore_changes_nothing_until_it_is_confirmed(node: Node, dwctl: Callable[..., Ran]) -> None:
    node.answers["RestoreObjectVersion"] = browsing_pb2.ObjectVersion(version="v9")
    dwctl("object", "restore", "photos", "cat.jpg", "v1")
    assert not node.changed
    assert "as version v9" in dwctl("object", "restore", "photos", "cat.jpg", "v1", "--yes").out
    assert node.asked[-1][1].version == "v1"


def test_restore_says_what_the_copy_lacks(node: Node, dwctl: Callable[..., Ran]) -> None:
    node.answers["RestoreObjectVersion"] = browsing_pb2.ObjectVersion(version="v9")
    for flags in ((), ("--yes",)):
        assert "ACL, retention or legal hold" in dwctl("object", "restore", "photos", "cat.jpg", "v1", *flags).err


def test_share_prints_the_link_alone_for_scripts(node: Node, dwctl: Callable[..., Ran]) -> None:
    node.answers["ShareObject"] = browsing_pb2.SharedObject(url="http://s3/photos/cat.jpg?x=1", access_key="AK")
    ran = dwctl("object", "share", "photos", "cat.jpg", "--for", "2d")
    assert ran.out == "http://s3/photos/cat.jpg?x=1\n"
    assert node.asked[-1][1].seconds == 2 * 86_400
