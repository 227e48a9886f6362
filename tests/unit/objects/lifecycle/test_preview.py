"""What operators are told of lifecycle rules: the service on a real node, without anything being done."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin.rpc.lifecycle import LifecycleServicer
from dwd.base.errors import NotFound
from dwd.objects.core.lifecycle_rules import Filter, Move, Rule, Tag, When
from dwd.objects.lifecycle.core.rule_text import describe_rule
from dwd.objects.lifecycle.worker import LifecycleWorker
from dwd.pb.admin.v1 import lifecycle_pb2 as pb
from tests.support.fakes.meta_nodes import soon
from tests.support.objects.lifecycle import LaterClock, finish, keys, put, rule, with_bucket


async def test_preview_lists_what_the_next_pass_does_and_does_nothing(tmp_path: Path) -> None:
    clock = LaterClock()
    async with with_bucket(tmp_path) as node:
        served: Any = SimpleNamespace(meta=node.meta, clock=clock, deadline=soon)
        service = LifecycleServicer(served)

        async def show(**changes: Any) -> pb.ShowLifecycleReply:
            return await service.ShowLifecycle(pb.ShowLifecycleRequest(bucket="bkt", **changes), served)

        assert list((await show()).rules) == []
        for key in ("logs/a", "logs/b", "other"):
            await put(node, key)
        await rule(
            node, Rule(id="r", filter=Filter(prefix="logs/"), expires=When(days=3)), Rule(id="off", enabled=False)
        )
        assert list((await show(preview=True)).coming) == []
        clock.days = 3
        found = await show(preview=True)
        assert [(one.key, one.action, one.rule) for one in found.coming] == [
            ("logs/a", "delete", "r"),
            ("logs/b", "delete", "r"),
        ]
        assert not found.more
        assert found.passes[0].as_of_unix_ms == 0
        cut = await show(preview=True, limit=1)
        assert (len(cut.coming), cut.more) == (1, True)
        assert len(await keys(node)) == 3

        clock.days = 4
        await finish(LifecycleWorker(meta=node.meta, clock=clock))
        after = await show()
        assert after.passes[0].ended
        assert await keys(node) == ["other"]
        with pytest.raises(NotFound):
            await service.ShowLifecycle(pb.ShowLifecycleRequest(bucket="none"), served)


def test_rule_is_told_in_a_sentence() -> None:
    found = Rule(
        id="r",
        filter=Filter(prefix="a/", tags=(Tag(key="k", value="v"),), larger_than=1_000),
        expires=When(unix_ms=1_893_456_000_000),
        moves=(Move(when=When(days=1), storage_class="GLACIER"),),
        noncurrent_days=2,
        noncurrent_kept=3,
        abort_days=7,
    )
    assert describe_rule(found) == (
        "keys under 'a/', tag k=v, larger than 1,000 bytes: expire on 2030-01-01; move to GLACIER after 1 day;"
        " delete noncurrent versions after 2 days, except the newest 3; abort incomplete uploads after 7 days"
    )
