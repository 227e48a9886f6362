"""A standby reports the parts of its own protection that do not work."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

from dwd.features.alerting.engine.core.values import Alert
from dwd.features.alerting.rules.table import rule_sections
from dwd.features.readiness import collection
from dwd.node import features  # noqa: F401 - registers the alert rules of all features
from dwd.pb.admin.v1 import admin_pb2


def test_degraded_cluster_is_a_warning_and_a_risky_node_is_advice() -> None:
    status = admin_pb2.ClusterStatusReply(health="healthy", reasons=["node n2 is down"])
    assert not list(collection.find_cluster_weaknesses(status))
    status.health = "degraded"
    status.if_lost.add(level="node", count=2, domains=["n1"], verdict={"outcome": "lost"})
    weaknesses = collection.find_cluster_weaknesses(status)
    assert [(each.check, each.is_warning) for each in weaknesses] == [("health", True), ("redundancy", False)]


def test_protection_alerts_count_while_their_conditions_hold() -> None:
    rules = {rule.name: rule for section in rule_sections().values() for rule in section}
    assert collection._CHECKS_BY_RULE.keys() <= rules.keys()
    vault = Alert(rule="VaultUnavailable", labels=(("node", "n1"),), severity=Mock(), since_unix_ms=0)
    alerts = (vault, replace(vault, clear_steady_ms=1), replace(vault, rule="TrafficUnusual"))
    snapshot = SimpleNamespace(stored=Mock(deliveries={}), config=Mock(rules=rules), alerts=alerts)
    (weakness,) = collection.find_alert_weaknesses(snapshot)
    assert (weakness.command, weakness.fails_requests) == ("dwctl worker list --node n1", True)


def test_channel_that_keeps_failing_counts_before_its_retries_run_out() -> None:
    deliveries = {
        number: Mock(channel=channel, attempts=attempts, dead=dead)
        for number, (channel, attempts, dead) in enumerate(
            (("new", 1, False), ("down", 6, False), ("refusing", 1, True))
        )
    }
    weaknesses = collection.find_alert_weaknesses(SimpleNamespace(stored=Mock(deliveries=deliveries), alerts=()))
    assert [each.command.split()[-1] for each in weaknesses] == ["down", "refusing"]
