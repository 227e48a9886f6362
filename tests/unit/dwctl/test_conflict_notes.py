"""What dwctl geo conflict warns of."""

from collections.abc import Callable

import pytest
from google.protobuf.message_factory import GetMessageClass

from dwd.pb.admin.v1 import conflicts_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran


@pytest.mark.parametrize(
    ("words", "note"),
    [
        ("strategy bkt keep-all", "even if a client deletes it"),
        ("strategy bkt manual", "count toward quotas"),
    ],
)
def test_risk_is_named_when_it_is_taken(dwctl: Callable[..., Ran], node: Node, words: str, note: str) -> None:
    for method in pb.DESCRIPTOR.services_by_name["Conflicts"].methods:
        node.answers[method.name] = GetMessageClass(method.output_type)()
    assert note in " ".join(dwctl("geo", "conflict", *words.split(), "--yes").err.split())
