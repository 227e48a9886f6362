"""dwctl geo bucket."""

from collections.abc import Callable

from dwd.pb.admin.v1 import bucket_regions_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran


def test_only_what_is_given_and_confirmed_is_changed(dwctl: Callable[..., Ran], node: Node) -> None:
    info = pb.BucketRegionsInfo(bucket="b", regions=["eu", "us"], consistency="quorum", quorum=2)
    node.answers.update(GetBucketRegions=info, SetBucketRegions=info)
    assert "quorum (2 of 2 regions)" in dwctl("geo", "bucket", "b").out
    assert "invalid consistency level" in dwctl("geo", "bucket", "b", "--consistency", "firm").err
    assert dwctl("geo", "bucket", "b", "--regions", "eu").code != 0
    assert not node.changed

    assert dwctl("geo", "bucket", "b", "--regions", "eu", "--yes").code == 0
    assert node.asked[-1][1] == pb.SetBucketRegionsRequest(bucket="b", regions=["eu"])
    assert dwctl("geo", "bucket", "b", "--regions", "all", "--rpo", "0").code == 0
    assert node.asked[-1][1] == pb.SetBucketRegionsRequest(bucket="b", everywhere=True, rpo_seconds=0)
    assert dwctl("geo", "consistency", "b", "quorum").code == 0
    assert node.asked[-1][1] == pb.SetBucketRegionsRequest(bucket="b", consistency="quorum")


def test_removal_without_a_question_says_that_copies_stay(dwctl: Callable[..., Ran], node: Node) -> None:
    before, after = (pb.BucketRegionsInfo(bucket="b", regions=names) for names in (["eu", "us"], ["eu"]))
    node.answers.update(GetBucketRegions=before, SetBucketRegions=after)
    assert "copies stay in us" in dwctl("geo", "bucket", "b", "--regions", "eu", "--yes").err
