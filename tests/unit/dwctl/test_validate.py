"""dwctl validate: fields explained and values judged."""

from collections.abc import Callable
from pathlib import Path

from dwd.pb.admin.v1 import validation_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
NAME = pb.Field(
    name="bucket.name",
    about="The name of a bucket.",
    rules=[pb.FieldRule(name="length", allowed="3 to 63 characters"), pb.FieldRule(name="form", allowed="no address")],
)


def test_field_is_explained_rule_by_rule(dwctl: Dwctl, node: Node) -> None:
    node.answers["ListFields"] = pb.ListFieldsReply(fields=[NAME])
    told = dwctl("validate", "explain", "bucket.name")
    assert told.out == "bucket.name: The name of a bucket.\n  length  3 to 63 characters\n  form    no address\n"
    assert node.asked[-1][1].name == "bucket.name"
    assert dwctl("validate", "explain", "bucket.name", "--json").document["name"] == "bucket.name"
    assert "bucket.name" in dwctl("validate", "explain").out


def test_value_is_sent_as_typed_and_its_refusal_exits_1(dwctl: Dwctl, node: Node) -> None:
    node.answers["TestField"] = pb.Verdict(
        broken=pb.FieldRule(name="length", allowed="3 to 63 characters"), code="a.b", message="Not valid."
    )
    told = dwctl("validate", "test", "bucket.name", "\udcff")
    assert node.asked[-1][1].value == b"\xff"
    assert (told.code, told.out) == (
        1,
        "rejected by rule length: bucket.name accepts 3 to 63 characters\n  Not valid.\n",
    )
    node.answers["TestField"] = pb.Verdict(accepted=True)
    assert dwctl("validate", "test", "bucket.name", "good").out == "the value is valid for bucket.name\n"


RULES = pb.BucketRules(max_size=20 * 1024**2, types=["image/*"], plain_keys=True)


def test_rules_of_a_bucket_are_set_and_shown(dwctl: Dwctl, node: Node, tmp_path: Path) -> None:
    node.answers["SetBucketRules"] = RULES
    schema = tmp_path / "schema.json"
    schema.write_text("{}")
    options = ("--max-size", "20MiB", "--type", "image/*", "--key", "a.*", "--plain-keys", "--schema", str(schema))
    told = dwctl("bucket", "rules", "set", "photos", *options)
    assert node.asked[-1][1].rules == pb.BucketRules(
        max_size=20 * 1024**2, types=["image/*"], key="a.*", plain_keys=True, schema="{}"
    )
    assert told.out.split("\n")[1:] == ["max-size\t20 MiB", "types\timage/*", "plain-keys\tyes", ""]
    assert dwctl("bucket", "rules", "set", "photos").code == 2
    dwctl("bucket", "rules", "unset", "photos", "types")
    assert list(node.asked[-1][1].unset) == ["types"]


def test_file_is_tried_against_the_rules_of_a_bucket(dwctl: Dwctl, node: Node, tmp_path: Path) -> None:
    file = tmp_path / "tom.jpg"
    file.write_bytes(b"no picture")
    broken = pb.FieldRule(name="types", allowed="image/*")
    node.answers["TestBucketRules"] = pb.Verdict(broken=broken, message="The bucket rule types accepts image/*.")
    told = dwctl("bucket", "rules", "test", "photos", "cats/tom.jpg", str(file))
    asked = node.asked[-1][1]
    assert (asked.key, asked.content_type, asked.size, asked.head) == ("cats/tom.jpg", "image/jpeg", 10, b"no picture")
    assert (told.code, told.out) == (1, "rejected by rule types: The bucket rule types accepts image/*.\n")
