"""The store of channels on real metadata, with the sender and the heartbeat that read it."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import AlreadyExists, InvalidArgument, NotFound, Unavailable
from dwd.features.alerting.channels import store as store_module
from dwd.features.alerting.channels.core.channel import OpsGenieOptions
from dwd.features.alerting.channels.core.notification import Delivered, Refused
from dwd.features.alerting.channels.heartbeat import HeartbeatWorker
from dwd.features.alerting.channels.lazy_sender import ChannelSender
from dwd.features.alerting.channels.store import ChannelStore
from dwd.features.alerting.core.matchers import parse_matchers
from tests.support.fakes.meta_nodes import CLOCK
from tests.support.fakes.object_node import ObjectNode, object_node
from tests.support.fakes.vendors import Hook, OpsGenie
from tests.support.fakes.waiting import until
from tests.unit.features.alerting.channels.samples import DOWN, channel_to


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[ObjectNode]:
    async with object_node(tmp_path) as made:
        yield made


async def test_channel_is_kept_sealed_sent_through_replaced_and_removed(
    node: ObjectNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(store_module, "CHANNELS_MAX", 1)
    store = ChannelStore(meta=node.meta, clock=CLOCK, ring=node.ring)
    sender = ChannelSender(store, CLOCK)
    with Hook() as hook:
        channel, secrets = channel_to(hook, matchers=parse_matchers(["node=~n*"]))
        await store.add(channel, replace(secrets, key="the key of last year"), replace=False)
        await until(lambda: sender.known() == (channel,))
        assert isinstance(await sender.send("webhook", DOWN), Refused)
        with pytest.raises(AlreadyExists):
            await store.add(channel, secrets, replace=False)
        with pytest.raises(InvalidArgument, match="at most 1 channels"):
            await store.add(replace(channel, name="second"), secrets, replace=False)
        await store.add(channel, secrets, replace=True)
        await until(lambda: store.decrypt_cached("webhook") == (channel, secrets))
        assert await sender.send("webhook", DOWN) == Delivered()
    (row,) = node.meta.view.records("")
    assert b"HookSecretPath" not in row.body + row.sealed
    assert hook.key.encode() not in row.body + row.sealed
    await store.remove("webhook")
    await until(lambda: not sender.known())
    assert isinstance(await sender.send("webhook", DOWN), Refused)
    with pytest.raises(NotFound):
        await store.remove("webhook")


async def test_heartbeat_is_pinged_only_while_the_node_watches(node: ObjectNode) -> None:
    store, watching = ChannelStore(meta=node.meta, clock=CLOCK, ring=node.ring), False
    worker = HeartbeatWorker(store, CLOCK, lambda: watching)
    with OpsGenie() as genie, OpsGenie() as broken:
        await store.add(*channel_to(broken, name="a", genie=OpsGenieOptions(heartbeat="other")), replace=False)
        await store.add(*channel_to(genie, name="b", genie=OpsGenieOptions(heartbeat="dwd lab")), replace=False)
        await store.add(*channel_to(genie, name="c"), replace=False)
        await until(lambda: len(store.list_local()) == 3)
        await worker.work()
        assert genie.calls == []
        watching = True
        broken.revoke()
        with pytest.raises(Unavailable, match="ping failed for channel a: the server returned 401"):
            await worker.work()
    assert genie.pings == ["dwd lab"]
