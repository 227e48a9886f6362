"""Plans of requests between regions are made when they are first used: none may fail only then."""

import sys
from importlib import import_module

from dwd.meta.codec import plan_of, reply_type_of
from dwd.regions.membership.ports import Ask


def test_every_request_and_its_answer_have_exactly_one_message() -> None:
    import_module("dwd.node.regions")
    kinds = {getattr(sys.modules[kind.__module__], kind.__name__) for kind in Ask.__subclasses__()}
    assert {"Offer", "Ballot"} < {kind.__name__ for kind in kinds}
    for kind in kinds:
        assert plan_of(kind).message.DESCRIPTOR.name == kind.__name__
        assert plan_of(reply_type_of(kind)).kind is reply_type_of(kind)
