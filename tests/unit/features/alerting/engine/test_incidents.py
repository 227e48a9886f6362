"""Who is told of alerts, when, and in how many messages."""

from asyncio import sleep
from dataclasses import replace
from unittest.mock import patch

import pytest

from dwd.base.errors import DwError
from dwd.base.limits import COMMAND_BYTES_MAX
from dwd.features.alerting.core.matchers import parse_matchers
from dwd.features.alerting.engine.core import incidents, policies, silences, states
from dwd.features.alerting.engine.core.values import Silence
from dwd.features.alerting.engine.store import maintenance_windows
from tests.support.fakes.alert_cluster import CHAT, DISK, NODE, PAGER, AlertCluster, Receiver
from tests.unit.features.alerting.engine.stories import SETTLED, acknowledge, escalate, silence, states_of, story


@pytest.mark.slow
@story
async def test_storm_of_a_thousand_becomes_few_messages_and_crowds_out_nothing(cluster: AlertCluster) -> None:
    for number in range(states.ALERTS_PER_RULE_MAX + 5):
        cluster.hold(DISK, disk=f"{number:04}", node="n1", path="x" * 300)
    await sleep(SETTLED)
    cluster.hold(NODE, node="n9")
    await sleep(35)
    assert await states_of(cluster) == ["firing"] * 1001
    chat = cluster.receivers["chat"]
    assert (len(chat.incidents), len(chat.messages)) == (3, 3)  # the storm fits no single change, so it pages twice
    assert sum(len(message.alerts) + message.alerts_left_out for message in chat.messages) == 1001
    assert chat.messages[0].labels == {"node": "n1", "path": "x" * 300, "rule": "Disk", "severity": "critical"}
    cluster.holding.clear()
    await sleep(SETTLED)
    assert [state for _, state in chat.incidents] == ["resolve"] * 3
    assert len(cluster.events()) < 10
    assert cluster.largest_write < COMMAND_BYTES_MAX * 0.8


@story
async def test_incidents_and_messages_stay_few_when_alerts_of_many_groups_trickle_in(cluster: AlertCluster) -> None:
    del cluster.receivers["pager"]
    for number in range(60):
        cluster.hold(NODE, node=f"m{number:02}")
        await sleep(2)
    await sleep(130)
    chat = cluster.receivers["chat"]
    assert len(chat.incidents) == incidents.PER_RULE_MAX + 1
    assert (len(chat.messages), chat.messages[-1].title) == (9, "Node m05 is down (and 54 more)")


@story
async def test_every_later_alert_pages_under_a_new_key_and_pages_stay_few(cluster: AlertCluster) -> None:
    for number in range(30):
        cluster.hold(NODE, node=f"m{number:02}")
        cluster.hold(DISK, disk=str(number))
        await sleep(2)
    await sleep(70)
    pager = cluster.receivers["pager"]
    assert len(pager.incidents) == len(pager.messages) == incidents.PER_RULE_MAX + 2 * 3
    assert sum(len(message.alerts) + message.alerts_left_out for message in pager.messages) == 60


@story
async def test_lost_trigger_pages_later_when_reminders_are_off(cluster: AlertCluster) -> None:
    pager, chat = cluster.receivers["pager"], cluster.receivers["chat"]
    await escalate(cluster, {0: policies.ALL})
    with patch.object(policies, "BUILT_IN", replace(policies.BUILT_IN, remind_seconds=60)):
        cluster.hold(DISK, disk="1")
        await sleep(SETTLED)
        lost = pager.incidents.pop()
        await sleep(65)
    assert (pager.incidents, chat.actions) == ([lost], ["trigger"])


@story
async def test_lost_trigger_pages_later_when_control_has_no_quorum(cluster: AlertCluster) -> None:
    pager, chat = cluster.receivers["pager"], cluster.receivers["chat"]
    await escalate(cluster, {0: policies.ALL}, remind=60)
    await sleep(5)
    cluster.elect(None)
    await sleep(25)
    lost = pager.incidents.pop()
    await sleep(65)
    assert (pager.incidents, len(pager.messages), chat.actions) == ([lost], 2 * len(cluster.nodes), ["trigger"])


@story
async def test_new_alert_pages_again_when_its_group_is_acknowledged(cluster: AlertCluster) -> None:
    cluster.hold(DISK, disk="1")
    await sleep(SETTLED)
    await acknowledge(cluster, "a1")
    cluster.hold(DISK, disk="2")
    await sleep(SETTLED)
    assert [state for _, state in cluster.receivers["pager"].incidents] == ["acknowledge", "trigger"]


@story
async def test_alert_is_held_back_only_while_another_one_inhibits_it(cluster: AlertCluster) -> None:
    cluster.hold(NODE, node="n8")
    cluster.hold(DISK, node="n8", disk="1")
    cluster.hold(DISK, node="n9", disk="2")
    await sleep(SETTLED)
    chat = cluster.receivers["chat"]
    assert [message.title for message in chat.messages] == ["Node n8 is down", "Disk 2 is bad"]
    cluster.clear(NODE, node="n8")
    await sleep(45)
    assert chat.messages[-1].title == "Disk 1 is bad"


@story
async def test_alert_is_sent_when_it_outlasts_its_silence(cluster: AlertCluster) -> None:
    await silence(cluster, 60, "disk=~1*")
    cluster.hold(DISK, disk="12")
    await sleep(55)
    snapshot = await cluster.service.snapshot()
    assert (snapshot.muting.find_mute_reason(snapshot.alerts[0]), cluster.receivers["chat"].messages) == (
        "silence s1",
        [],
    )
    await sleep(10)
    assert (cluster.receivers["chat"].actions, (await cluster.stored()).silences) == (["trigger"], {})


@story
async def test_resolution_is_sent_though_the_alert_was_silenced_after_its_trigger(cluster: AlertCluster) -> None:
    await escalate(cluster, {0: "chat", 30: "pager"}, remind=60)
    cluster.hold(DISK, disk="1")
    await sleep(SETTLED)
    await silence(cluster, 600, "rule=Disk")
    await sleep(100)
    cluster.holding.clear()
    await sleep(SETTLED)
    assert (cluster.receivers["chat"].actions, cluster.receivers["pager"].actions) == (["trigger", "resolve"], [])


@story
async def test_maintenance_mutes_its_node_and_a_window_mutes_everything(cluster: AlertCluster) -> None:
    node = parse_matchers(["node=n8"])
    cluster.maintenance.append(Silence(matchers=node, author="ann", starts_unix_ms=0, ends_unix_ms=1 << 60))
    window = await silence(cluster, 600, after=20, planned=True)
    cluster.hold(NODE, node="n8")
    cluster.hold(NODE, node="n9")
    await sleep(20)
    cluster.hold(DISK, disk="1")
    await sleep(SETTLED)
    chat = cluster.receivers["chat"]
    assert [message.title for message in chat.messages] == ["Node n9 is down"]
    ended = await cluster.change(lambda draft: silences.end_silence(draft, window.name, by="ann"))
    await sleep(5)
    assert (chat.messages[-1].title, maintenance_windows(cluster)) == ("Disk 1 is bad", (ended,))


@story
async def test_steps_follow_their_times_and_reminders_go_to_every_channel(cluster: AlertCluster) -> None:
    await escalate(cluster, {0: "chat", 50: "pager"}, "severity=critical", remind=100)
    cluster.hold(DISK, disk="1")
    await sleep(130)
    chat, pager = cluster.receivers["chat"].attempts, cluster.receivers["pager"].attempts
    assert [at - chat[0] for at in (*pager, *chat[1:])] == pytest.approx([51, 101, 101], abs=1.5)
    await acknowledge(cluster, "Disk")
    await sleep(130)
    assert cluster.receivers["chat"].actions == ["trigger", "trigger", "acknowledge"]


@story
async def test_nobody_else_is_told_when_the_alert_is_acknowledged_before_the_next_step(cluster: AlertCluster) -> None:
    await escalate(cluster, {0: "chat", 30: "pager"})
    cluster.hold(DISK, disk="1")
    await sleep(SETTLED)
    await acknowledge(cluster, "a1")
    await sleep(60)
    assert cluster.receivers["pager"].messages == []


@story
async def test_alerts_are_kept_apart_when_channels_take_different_labels(cluster: AlertCluster) -> None:
    cluster.receivers["pager"].channel = replace(PAGER, matchers=parse_matchers(["disk=2"]))
    cluster.hold(DISK, disk="1")
    cluster.hold(DISK, disk="2")
    await sleep(SETTLED)
    assert [message.title for message in cluster.receivers["pager"].messages] == ["Disk 2 is bad"]
    assert len(cluster.receivers["chat"].incidents) == 2


@story
async def test_open_alert_reaches_a_new_channel_when_those_of_its_policy_are_gone(cluster: AlertCluster) -> None:
    await escalate(cluster, {0: "pager"})
    cluster.receivers.clear()
    cluster.hold(DISK, disk="1")
    await sleep(SETTLED)
    assert "Disk" in (await cluster.service.snapshot()).list_unrouted_rules()
    chat = cluster.receivers["chat"] = Receiver(channel=CHAT)
    await sleep(5)
    assert (chat.actions, (await cluster.service.snapshot()).list_unrouted_rules()) == (["trigger"], ())


@story
async def test_nothing_changes_when_a_silence_or_a_policy_is_bad(cluster: AlertCluster) -> None:
    await sleep(1)
    writes = cluster.writes
    for attempt, code in (
        (silence(cluster, 60), "silence.too_wide"),
        (silence(cluster, 60, "node=~*"), "silence.too_wide"),
        (silence(cluster, 0, "node=n1"), "silence.time"),
        (silence(cluster, 91 * 86_400, "node=n1"), "silence.time"),
        (silence(cluster, 60, "node=n1", after=-61), "silence.time"),
        (cluster.change(lambda draft: silences.end_silence(draft, "s1", by="ann")), "silence.not_found"),
        (escalate(cluster, {}), "escalation.invalid"),
        (escalate(cluster, {60: "chat", 0: "pager"}), "escalation.invalid"),
        (escalate(cluster, {0: "chat"}, remind=1), "escalation.invalid"),
        (escalate(cluster, {0: "nobody"}), "alert.no_such_channel"),
    ):
        with pytest.raises(DwError) as refused:
            await attempt
        assert (refused.value.code, bool(refused.value.hint)) == (code, True)
    assert cluster.writes == writes


@story
async def test_alerts_keep_their_groups_when_many_others_go_to_no_channel(cluster: AlertCluster) -> None:
    for receiver in cluster.receivers.values():
        receiver.channel = replace(receiver.channel, matchers=parse_matchers(["node=~z*"]))
    for node in (*(f"m{number}" for number in range(incidents.PER_RULE_MAX)), "z1", "z2"):
        cluster.hold(NODE, node=node)
    await sleep(SETTLED)
    assert [message.title for message in cluster.receivers["chat"].messages] == ["Node z1 is down", "Node z2 is down"]
