"""A node corrects or refuses what can have no effect, whichever client sends it."""

from collections.abc import Callable

import pytest

from dwctl.context import read_cluster
from dwctl.session import connected
from tests.support.daemons.harness import Cluster


@pytest.mark.campaign
def test_node_refuses_what_can_have_no_effect_and_keeps_plain_values(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(1)
    for line in (
        "audit query --action s3:GetObjcet",
        "events --kind node.dwn",
        "job list --kind drain",
        "sql history --user ann",
        "heal list --bucket photos/2026",
        "compliance grant list --bucket photos/2026",
        "runbook history mine.yaml",
    ):
        assert "filter.cannot_match" in cluster.dwctl(*line.split()).err, line
    silence = cluster.dwctl("alert", "silence", "add", "rule=nodedown", "--for", "1h30m").good().json
    assert silence["matchers"] == ["rule=NodeDown"]
    for name in ("one", "two"):
        cluster.dwctl("bucket", "create", name).good()
    with connected(read_cluster(cluster.root / "cluster.json")) as client:
        channel = client.alert_channels_pb.AddAlertChannelRequest(name="hook", kind="webhook", secret="")
        channel.secret_url = "https://127.0.0.1:1/hook"
        channel.networks.append("127.0.0.0/8")
        channel.severities.append("none")
        client.change(client.alert_channels.AddAlertChannel, channel)  # clients of 1.1 send "" for no secret
        policy = client.alerts_pb.EscalationInfo(name="all", steps=[{"channels": ["hook"]}], group_by=["bucket"])
        client.change(client.alerts.SetEscalation, policy)
        copy = client.jobs_pb.StartJobRequest(
            kind="bucket.copy", arguments={"from": "one/", "to": "two/", "rate": "1M/s"}
        )
        job = client.change(client.jobs.StartJob, copy).job
    assert cluster.dwctl("job", "show", job).good().json["arguments"]["rate"] == "1048576"
