"""An alert goes through its states, whatever clocks and operators do."""

from asyncio import sleep
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from dwd.base.errors import DwError
from dwd.base.units import DAY_MS
from dwd.features.alerting.api.queries import list_rules
from dwd.features.alerting.core.rule import Severity
from dwd.features.alerting.engine import store
from dwd.features.alerting.engine.core import overrides, states
from dwd.features.alerting.engine.core.response import ResponseTimes
from dwd.features.alerting.engine.core.values import RuleOverride
from dwd.features.alerting.why import explain_alert
from dwd.features.alerting.wiring import alert_service
from tests.support.fakes.alert_cluster import DISK, NODE, TEST_RULES, AlertCluster, AlertNode
from tests.unit.features.alerting.engine.stories import SETTLED, acknowledge, states_of, story


@story
async def test_alert_goes_through_all_states_and_into_the_history(cluster: AlertCluster) -> None:
    cluster.hold(NODE, node="n9")
    await sleep(9)
    assert (await states_of(cluster), cluster.receivers["pager"].messages) == (["pending"], [])
    await sleep(31)
    assert await states_of(cluster) == ["firing"]
    await acknowledge(cluster, "a1")
    cluster.clear(NODE, node="n9")
    await sleep(9)
    assert await states_of(cluster) == ["acknowledged"]
    await sleep(6)
    trigger, acknowledgement, _ = cluster.receivers["pager"].messages
    assert cluster.receivers["pager"].actions == ["trigger", "acknowledge", "resolve"]
    assert (trigger.title, trigger.command, acknowledgement.by) == ("Node n9 is down", "look n9", "ann")
    fired, acknowledged, resolved = cluster.events()
    assert (fired.text, fired.about) == ("Alert a1 is firing: Node n9 is down", ("alert/a1", "node/n9"))
    assert (acknowledged.cause, resolved.cause, resolved.kind) == (fired.event, fired.event, "alert.resolved")
    times = ResponseTimes()
    times.add(await cluster.service.find(await cluster.service.snapshot(), "a1"))
    assert (times.mtta_seconds, times.mttr_seconds) == (pytest.approx(30, abs=2), pytest.approx(41, abs=2))
    assert [row.path.split("/")[1] for row in cluster.records("")] == ["head", "history"]


@story
async def test_pending_alert_shows_fresh_figures(cluster: AlertCluster) -> None:
    await cluster.change(
        lambda draft: overrides.set_rule_override(draft, DISK, RuleOverride(rule="Disk", for_seconds=600), reset=False)
    )
    cluster.hold(DISK, disk="1")
    await sleep(5)
    cluster.explanation = "It is worse."
    await sleep(25)
    assert [(one.state, one.explanation) for one in (await cluster.service.snapshot()).alerts] == [
        ("pending", "It is worse.")
    ]


@story
async def test_nothing_is_sent_twice_or_early_when_a_condition_flaps(cluster: AlertCluster) -> None:
    for holds_seconds, expected in ((6, []), (SETTLED, ["trigger"])):
        for _ in range(4):
            cluster.hold(DISK, disk="1")
            await sleep(holds_seconds)
            cluster.clear(DISK, disk="1")
            await sleep(6)
        assert cluster.receivers["chat"].actions == expected


@story
async def test_a_rule_is_listed_as_not_judged_by_a_node_that_has_not_evaluated_it(cluster: AlertCluster) -> None:
    await sleep(SETTLED)
    for node, expected in zip(
        cluster.nodes, ("", "the control group leader has not reported a result yet"), strict=False
    ):
        context = SimpleNamespace(
            host=SimpleNamespace(leader_node=lambda _: None), components={alert_service: node.service}
        )
        assert [rule.unjudged for rule in (await list_rules(context, "Disk", forwarded=False)).rules] == [expected]


@story
async def test_alerts_neither_fire_nor_end_when_their_rule_cannot_be_judged(cluster: AlertCluster) -> None:
    cluster.hold(DISK, disk="1")
    await sleep(SETTLED)
    cluster.holding.clear()
    cluster.hold(DISK, disk="2")
    await sleep(5)
    cluster.blind = True
    await sleep(60)
    assert await states_of(cluster) == ["firing", "pending"]
    assert cluster.nodes[0].service.evaluation.unjudged["Disk"] == "no numbers"
    cluster.blind = False
    await sleep(5)
    assert await states_of(cluster) == ["firing", "firing"]


@story
async def test_nothing_is_written_when_nothing_changes(cluster: AlertCluster) -> None:
    cluster.hold(DISK, disk="1")
    await sleep(SETTLED)
    writes = cluster.writes
    await sleep(400)
    assert cluster.writes == writes


@story
async def test_timers_keep_their_length_when_the_clocks_jump_and_the_leader_changes(cluster: AlertCluster) -> None:
    for number, jump_ms in enumerate((30 * DAY_MS, -60 * DAY_MS), start=1):
        cluster.hold(NODE, node=str(number))
        await sleep(3)
        for node in cluster.nodes:
            node.clock_ahead_ms += jump_ms
        await sleep(3)
        cluster.elect(cluster.nodes[number])
        await sleep(3)
        assert (await states_of(cluster))[-1] == "pending"
        await sleep(6)
        assert await states_of(cluster) == ["firing"] * number


@story
async def test_alert_fires_anew_when_it_is_resolved_by_hand_and_its_cause_remains(cluster: AlertCluster) -> None:
    cluster.hold(DISK, disk="1")
    await sleep(SETTLED)
    await cluster.service.store.change_in_pieces(
        lambda draft: states.resolve(draft, ["Disk"], TEST_RULES, by="ann", comment="")
    )
    await sleep(SETTLED)
    pager = cluster.receivers["pager"]
    assert ([state for _, state in pager.incidents], pager.messages[1].by) == (["resolve", "trigger"], "ann")
    for names, code in ((["a1"], "alert.resolved"), (["a2", "a3"], "alert.not_found"), (["x"], "id.malformed")):
        with pytest.raises(DwError) as refused:
            await acknowledge(cluster, *names)
        assert refused.value.code == code
    assert await states_of(cluster) == ["firing"]


@story
async def test_rule_is_tuned_disabled_and_reset(cluster: AlertCluster) -> None:
    async def tune(change: RuleOverride, *, reset: bool = False) -> None:
        await cluster.change(
            lambda draft: overrides.set_rule_override(draft, TEST_RULES[change.rule], change, reset=reset)
        )

    await tune(RuleOverride(rule="Disk", for_seconds=0, threshold=7))
    await tune(RuleOverride(rule="Disk", severity=Severity.INFO))
    assert overrides.effective_rules(TEST_RULES, (await cluster.stored()).tunings)["Disk"].threshold == 7
    cluster.hold(DISK, disk="1")
    await sleep(5)
    assert [one.severity for one in cluster.receivers["chat"].messages] == [Severity.INFO]
    await tune(RuleOverride(rule="Disk", disabled=True))
    await sleep(SETTLED)
    assert (await states_of(cluster), cluster.receivers["chat"].actions) == ([], ["trigger", "resolve"])
    with pytest.raises(DwError, match="Node has no threshold"):
        await tune(RuleOverride(rule="Node", threshold=1))
    await tune(RuleOverride(rule="Disk"), reset=True)
    assert (await cluster.stored()).tunings == {}


@story
async def test_history_keeps_only_the_latest_alerts(cluster: AlertCluster) -> None:
    with patch.object(store, "HISTORY_MAX", 2):
        for disk in "123":
            cluster.hold(DISK, disk=disk)
            await sleep(SETTLED)
            cluster.holding.clear()
        await sleep(SETTLED)
    assert [alert.name async for alert in cluster.service.store.history()] == ["a2", "a3"]


@story
async def test_why_says_what_each_alert_waits_for(cluster: AlertCluster) -> None:
    cluster.hold(NODE, node="n9")
    cluster.hold(DISK, node="n9", disk="1")
    await sleep(SETTLED)
    snapshot = await cluster.service.snapshot()
    node, disk = (explain_alert(snapshot, alert) for alert in snapshot.alerts)
    assert (node.standing, node.subjects) == ("critical, firing: Node n9 is down", ("alert/a1", "node/n9"))
    assert [reason.next for reason in node.reasons] == ["look n9", "dwctl alert ack a1"]
    assert disk.reasons[-1].waits_for == "alert a1 to end"


@story
async def test_what_a_deposed_leader_saw_moves_no_alert(cluster: AlertCluster) -> None:
    await cluster.change(
        lambda draft: overrides.set_rule_override(draft, DISK, RuleOverride(rule="Disk", for_seconds=0), reset=False)
    )
    old, new = cluster.nodes[:2]

    def depose(node: AlertNode, moment: str) -> None:
        if node is old and moment == "after look" and cluster.holding:
            cluster.holding.clear()
            cluster.loop.pause(old.life)
            cluster.later(3, lambda: cluster.loop.resume(old.life))
            cluster.elect(new, deluded=old)

    await sleep(1)
    cluster.hook = depose
    cluster.hold(DISK, disk="1")
    await sleep(SETTLED)
    assert (cluster.leader, cluster.receivers["pager"].messages) == (new, [])
