"""Deliveries are tried until they arrive or are given up, and the loss of the quorum goes around the outbox."""

from asyncio import sleep
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from itertools import pairwise
from unittest.mock import patch

import pytest

from dwd.base.errors import Conflict, InvalidArgument, NoSpace
from dwd.features.alerting.channels.core.notification import (
    Action,
    Attachment,
    Delivered,
    Notification,
    Outcome,
    Refused,
    Retry,
)
from dwd.features.alerting.core.rule import Severity
from dwd.features.alerting.engine.core import engine_state, outbox, overrides
from dwd.features.alerting.engine.core.engine_state import Draft
from dwd.features.alerting.engine.core.values import RuleOverride
from tests.support.fakes.alert_cluster import CHAT, DISK, NODE, TEST_RULES, AlertCluster
from tests.unit.features.alerting.engine.stories import SETTLED, acknowledge, silence, states_of, story

DOWN = Notification(
    action=Action.TRIGGER,
    dedup_key="",
    delivery_id="",
    cluster="lab",
    title="Down",
    severity=Severity.INFO,
    at_unix_ms=1,
)


def failing() -> Outcome:
    return Retry(reason="it answered 500")


def refusing() -> Outcome:
    return Refused(reason="the key is wrong")


@story
async def test_waits_double_until_a_dead_letter_alerts_the_other_channel(cluster: AlertCluster) -> None:
    pager, chat = cluster.receivers["pager"], cluster.receivers["chat"]
    pager.outcome = failing
    cluster.hold(DISK, disk="1")
    await sleep(1200)
    shares = [(b - a - pager.seconds) / min(2**n, 300) for n, (a, b) in enumerate(pairwise(pager.attempts))]
    assert len(pager.attempts) == outbox.ATTEMPTS_MAX
    assert 0.5 <= min(shares) < 0.7 < max(shares) <= 1.1
    assert chat.messages[-1].title == "Alert delivery to channel pager is failing"
    assert "keeps failing" in next(event.text for event in cluster.events() if event.kind == "alert.dead_letter")
    pager.outcome = Delivered
    await cluster.change(lambda draft: outbox.retry(draft, (), "pager", by="ann"))
    await sleep(5)
    assert (pager.actions, chat.actions) == (["trigger"], ["trigger", "trigger", "resolve"])


@story
async def test_whole_channel_is_left_alone_when_it_asks_for_that_even_by_a_new_leader(cluster: AlertCluster) -> None:
    pager, answers = cluster.receivers["pager"], [Retry(reason="too many", after_seconds=60)]
    pager.outcome = lambda: answers.pop() if answers else Delivered()
    cluster.hold(DISK, disk="1")
    cluster.hold(NODE, node="n9")
    await sleep(SETTLED)
    cluster.elect(cluster.nodes[1])
    await sleep(65)
    assert ([round(at - pager.attempts[0]) for at in pager.attempts], len(pager.incidents)) == ([0, 60, 60], 2)


@story
async def test_order_is_kept_and_others_go_on_when_a_channel_hangs(cluster: AlertCluster) -> None:
    pager, chat = cluster.receivers["pager"], cluster.receivers["chat"]
    chat.outcome, chat.seconds = failing, 10
    cluster.hold(DISK, disk="1")
    await sleep(SETTLED)
    await acknowledge(cluster, "a1")
    cluster.holding.clear()
    await sleep(SETTLED)
    assert pager.actions == ["trigger", "acknowledge", "resolve"]
    chat.outcome = Delivered
    await sleep(60)
    assert chat.actions == pager.actions


@story
async def test_dead_trigger_is_never_sent_after_its_resolution(cluster: AlertCluster) -> None:
    pager = cluster.receivers["pager"]
    for disk, at_the_end in (("1", Delivered), ("2", refusing)):
        pager.outcome = refusing
        cluster.hold(DISK, disk=disk)
        await sleep(SETTLED)
        pager.outcome = at_the_end
        cluster.holding.clear()
        await sleep(SETTLED)
    trigger, resolution = (await cluster.stored()).deliveries.values()
    assert (trigger.title, trigger.dead, resolution.dead) == ("Disk 2 is bad", True, True)
    pager.outcome = Delivered
    await cluster.change(lambda draft: outbox.retry(draft, [trigger.name], "", by="ann"))
    await sleep(5)
    assert [state for _, state in pager.incidents] == ["resolve"]


@story
async def test_dead_letters_go_when_they_are_dropped_or_their_channel_is(cluster: AlertCluster) -> None:
    cluster.receivers["pager"].outcome, cluster.receivers["chat"].outcome = refusing, failing
    cluster.hold(DISK, disk="1")
    await sleep(SETTLED)
    with pytest.raises(Conflict, match="d1 is still being retried"):
        await cluster.change(lambda draft: outbox.drop_dead_letters(draft, ["d1"], "", by="ann"))
    assert [
        one.name for one in await cluster.change(lambda draft: outbox.drop_dead_letters(draft, (), "", by="ann"))
    ] == ["d2"]
    del cluster.receivers["chat"]
    await sleep(5)
    assert (await states_of(cluster), cluster.records("alerts/message/")) == (["firing"], ())


@story
async def test_outbox_stays_bounded_and_says_so_when_a_channel_stays_broken(cluster: AlertCluster) -> None:
    cluster.receivers["pager"].outcome = refusing
    with patch.object(outbox, "PER_CHANNEL_MAX", 2):
        for node in "123":
            cluster.hold(NODE, node=node)
            await sleep(SETTLED)
    assert [one.title for one in (await cluster.stored()).deliveries.values()] == ["Node 2 is down", "Node 3 is down"]
    assert "The outbox of pager is full; dropped: Node 1 is down" in [event.text for event in cluster.events()]


async def fill_with_dead_letters(cluster: AlertCluster, channels: Sequence[str]) -> None:
    """Stops the evaluation and the deliveries, and gives each channel 100 refused notifications."""

    def fill(draft: Draft, channel: str) -> None:
        for number in range(100):
            outbox.enqueue(draft, replace(DOWN, dedup_key=str(number)), [channel])
        draft.deliveries |= {
            number: replace(one, dead=True) for number, one in draft.deliveries.items() if one.channel == channel
        }

    cluster.nodes[0].believes_it_leads = False
    for channel in channels:
        await cluster.change(partial(fill, channel=channel))


@story
async def test_whole_outbox_is_retried_without_a_larger_command_than_for_one_channel(cluster: AlertCluster) -> None:
    await fill_with_dead_letters(cluster, ["pager", "chat"])
    retry, cluster.largest_write = partial(outbox.retry, by="ann"), 0
    assert len(await cluster.service.store.change_deliveries(retry, (), "pager")) == 100
    one_channel = cluster.largest_write
    assert [one.number for one in await cluster.service.store.change_deliveries(retry, (), "")] == [*range(1, 201)]
    assert cluster.largest_write < 1.1 * one_channel
    assert not any(one.dead for one in (await cluster.stored()).deliveries.values())


@story
async def test_deliveries_of_removed_channels_go_in_rounds_that_fit_a_command(cluster: AlertCluster) -> None:
    await fill_with_dead_letters(cluster, ["gone", "also-gone"])
    with patch.object(engine_state, "CHANGE_BYTES", 150 * outbox.REMOVAL_BYTES):
        for left in (50, 0):
            await cluster.change(lambda draft: outbox.remove_obsolete(draft, ()))
            assert len((await cluster.stored()).deliveries) == left


@story
async def test_node_goes_on_when_the_code_of_a_vendor_has_a_bug(cluster: AlertCluster) -> None:
    cluster.receivers["pager"].outcome = list[Outcome]().pop
    cluster.hold(DISK, disk="1")
    await sleep(SETTLED)
    assert ["IndexError" in one.error for one in (await cluster.stored()).deliveries.values()] == [True]


@story
async def test_node_goes_on_when_noting_an_attempt_has_a_bug(cluster: AlertCluster) -> None:
    cluster.hold(DISK, disk="1")
    with patch.object(outbox, "settle", side_effect=KeyError("no leader")):
        await sleep(SETTLED)
    await sleep(SETTLED)
    assert not (await cluster.stored()).deliveries


@story
async def test_channels_are_not_flooded_while_control_cannot_be_written(cluster: AlertCluster) -> None:
    pager, chat = cluster.receivers["pager"], cluster.receivers["chat"]
    pager.outcome = lambda: Retry(reason="too many", after_seconds=100)

    def refuse_writes(_node: object, moment: str) -> None:
        if moment == "before write" and chat.attempts:
            raise NoSpace("disk.full", "no leader has room")

    cluster.hook = refuse_writes
    cluster.hold(DISK, disk="1")
    await sleep(SETTLED + 150)
    assert (chat.actions, len(pager.attempts)) == (["trigger"], 2)
    cluster.hook, pager.outcome = lambda _node, _moment: None, Delivered
    await sleep(100)
    assert (chat.actions, pager.actions, (await cluster.stored()).deliveries) == (["trigger"], ["trigger"], {})


@pytest.mark.slow
@story
async def test_pager_catches_up_by_itself_after_a_long_outage(cluster: AlertCluster) -> None:
    pager = cluster.receivers["pager"]
    del cluster.receivers["chat"]
    cluster.hold(NODE, node="ended")
    await sleep(SETTLED)
    pager.outcome = failing
    cluster.clear(NODE, node="ended")
    cluster.hold(NODE, node="lasts")
    cluster.hold(NODE, node="passes")
    await sleep(SETTLED)
    cluster.clear(NODE, node="passes")
    await sleep(2400)
    assert {one.dead for one in (await cluster.stored()).deliveries.values()} == {True}
    pager.outcome = Delivered
    await sleep(outbox.DEAD_RETRY_MS / 1000 + SETTLED)
    assert [state for _, state in pager.incidents] == ["resolve", "trigger"]
    assert sum(event.kind == "alert.dead_letter" for event in cluster.events()) == 4
    assert await states_of(cluster) == ["firing"]


@story
async def test_report_goes_once_to_the_channels_that_take_reports(cluster: AlertCluster) -> None:
    cluster.receivers["chat"].channel = replace(CHAT, reports=True)
    report = Notification(
        action=Action.MESSAGE,
        dedup_key="report",
        delivery_id="",
        cluster="lab",
        title="March",
        severity=Severity.INFO,
        at_unix_ms=0,
        attachments=(
            Attachment(name="a.pdf", media_type="application/pdf", content=b"\xff" * outbox.REPORT_BYTES_MAX),
        ),
    )
    assert [await cluster.service.send("march", report) for _ in range(2)] == [1, 0]
    with pytest.raises(InvalidArgument):
        await cluster.service.send("april", replace(report, text="more"))
    await sleep(5)
    assert cluster.receivers["chat"].messages == [replace(report, delivery_id="report-d1")]
    assert cluster.receivers["pager"].messages == []


@story
async def test_lost_quorum_is_one_incident_and_is_resolved_though_the_senders_restart(cluster: AlertCluster) -> None:
    pager, chat = cluster.receivers["pager"], cluster.receivers["chat"]
    answers = [failing()]
    chat.outcome = lambda: answers.pop() if answers else Delivered()
    await sleep(5)
    cluster.nodes[0].kill()
    cluster.elect(None)
    await sleep(12)
    assert pager.messages == []
    await sleep(10)
    assert (pager.actions, chat.actions) == (["trigger"] * 2, ["trigger"])
    assert [alert.rule for alert in (await cluster.service.snapshot()).alerts] == ["ControlQuorumLost"]
    for node in cluster.nodes:
        node.kill()
        node.start()
    cluster.elect(cluster.nodes[0])
    await sleep(10)
    assert (pager.incidents, chat.actions) == ([["dwd-abababab-ControlQuorumLost", "resolve"]], ["trigger", "resolve"])
    assert [alert.rule async for alert in cluster.service.store.history()] == ["ControlQuorumLost"]
    assert [node.outage_file for node in cluster.nodes] == [None] * 3


@story
async def test_lost_quorum_is_not_sent_before_control_could_take_its_resolution(cluster: AlertCluster) -> None:
    cluster.elect(None)
    await sleep(120)
    assert cluster.receivers["pager"].attempts == []


@story
async def test_lost_quorum_is_not_sent_during_a_maintenance_window(cluster: AlertCluster) -> None:
    await silence(cluster, 60, planned=True)
    cluster.elect(None)
    await sleep(55)
    assert cluster.receivers["pager"].messages == []
    await sleep(10)
    assert len(cluster.receivers["pager"].incidents) == 1


@story
async def test_no_quorum_is_reported_lost_when_a_node_has_only_stood_still(cluster: AlertCluster) -> None:
    node = cluster.nodes[1]
    await sleep(5)
    cluster.loop.pause(node.life)
    await sleep(60)
    node.copy = cluster.records("")  # it has not heard the leader again yet
    cluster.loop.resume(node.life)
    await sleep(5)
    assert cluster.receivers["pager"].messages == []


@story
async def test_leader_that_is_cut_off_sends_nothing(cluster: AlertCluster) -> None:
    pager, old = cluster.receivers["pager"], cluster.nodes[0]
    pager.outcome = lambda: Retry(reason="too many", after_seconds=8)
    cluster.hold(DISK, disk="1")
    await sleep(SETTLED)
    pager.outcome, old.copy = Delivered, cluster.records("")
    cluster.elect(cluster.nodes[1], deluded=old)
    await sleep(12)
    assert pager.actions == ["trigger"]


@story
async def test_dead_letters_alert_only_above_the_threshold_when_it_is_tuned(cluster: AlertCluster) -> None:
    change = RuleOverride(rule=outbox.FAILED_RULE, threshold=1)
    await cluster.change(lambda draft: overrides.set_rule_override(draft, TEST_RULES[change.rule], change, reset=False))
    cluster.receivers["pager"].outcome = refusing
    for node, alerts in (("n8", 1), ("n9", 3)):
        cluster.hold(NODE, node=node)
        await sleep(2 * SETTLED)
        assert await states_of(cluster) == ["firing"] * alerts


def no_space(_node: object, moment: str) -> None:
    if moment == "before write":
        raise NoSpace("raft.no_space", "no leader has room")


@story
async def test_leader_alerts_by_itself_while_control_cannot_be_written(cluster: AlertCluster) -> None:
    pager, chat, leader = cluster.receivers["pager"], cluster.receivers["chat"], cluster.nodes[1]
    cluster.elect(leader)  # not the node that would tell chats of a lost quorum
    await sleep(5)
    working, cluster.hook = cluster.hook, no_space
    cluster.hold(DISK, disk="1")
    await sleep(3)
    cluster.holding.clear()  # later rounds have nothing to write
    await sleep(120)
    assert pager.actions == chat.actions == ["trigger"]
    (alert,) = (await leader.service.snapshot()).alerts
    assert "n2 is the control group leader, but cannot write to the group: no leader has room" in alert.explanation
    cluster.hook = working
    await sleep(70)
    assert pager.actions == chat.actions == ["trigger", "resolve"]


@story
async def test_short_failures_to_write_control_alert_nobody(cluster: AlertCluster) -> None:
    for disk in "12":
        await sleep(5)
        working, cluster.hook = cluster.hook, no_space
        cluster.hold(DISK, disk=disk)
        await sleep(25)
        cluster.holding.clear()
        cluster.hook = working
        await sleep(60)
    assert cluster.receivers["pager"].attempts == []
