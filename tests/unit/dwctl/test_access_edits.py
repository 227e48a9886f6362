"""dwctl neither ignores `--replaces`, nor passes off a partial list of grants as whole."""

import pytest

from dwd.base.errors import NotFound
from dwd.base.exits import Exit
from dwd.pb.admin.v1 import access_pb2, bucket_configuration_pb2, iam_pb2


@pytest.mark.parametrize("stored", [iam_pb2.IamPolicy(name="p"), NotFound("iam.not_found", "policy p not found")])
@pytest.mark.parametrize("words", [("policy", "set", "p"), ("bucket", "set", "photos", "--policy")])
def test_replaces_is_refused_by_a_node_that_cannot_check_it(dwctl, node, tmp_path, words, stored) -> None:
    node.iam_pb, node.configuration_pb = iam_pb2, bucket_configuration_pb2
    node.iam = node.configuration = node
    node.answers |= {
        "GetIamPolicy": stored,
        "GetBucketConfiguration": bucket_configuration_pb2.BucketConfigurationInfo(),
        "CheckDocument": bucket_configuration_pb2.CheckDocumentReply(),
    }
    (file := tmp_path / "policy.json").write_text("{}")
    ran = dwctl(*words, str(file), "--replaces", "ab" * 32)
    assert (node.changed, ran.code) == ([], Exit.CONFLICT)


def test_access_of_prints_its_grants_and_names_what_it_could_not_read(dwctl, node) -> None:
    node.answers["ListUserGrants"] = access_pb2.ListUserGrantsReply(
        user="ann", grants=[access_pb2.EffectiveGrant(bucket="photos", access=["read"])], notes=["logs is stored in us"]
    )
    ran = dwctl("access", "of", "ann")
    assert ran.code == Exit.UNAVAILABLE
    assert "photos" in ran.out
    assert "logs is stored in us" in ran.err
