"""Commands on a real daemon change only what they are given."""

import pytest

from dwctl.context import read_cluster
from dwctl.session import connected

pytestmark = pytest.mark.integration


def test_omitted_options_keep_their_values(make_cluster):
    cluster = make_cluster(1)

    def pick(line, *fields):
        document = cluster.dwctl(*line.split()).good().json
        return tuple(document[field] for field in fields)

    pick("keyring create payroll")
    pick("bucket create books --named-key payroll")
    assert pick("bucket set books --encryption on", "encryption", "named_key") == ("on", "payroll")
    assert pick("bucket set books --named-key=", "encryption", "named_key") == ("on", "")

    pick("bucket quota books --objects 7")
    assert pick("bucket quota books --bytes 1KiB", "bytes", "objects") == (1024, 7)
    assert pick("bucket quota books --objects 0", "bytes", "objects") == (1024, 0)
    assert pick("bucket quota books --none", "bytes", "objects") == (0, 0)

    exemption = pick(
        "security allow add 192.0.2.1 --detector brute_force --for 1h --comment a", "detectors", "until_unix_ms"
    )
    assert pick("security allow add 192.0.2.1 --comment b", "detectors", "until_unix_ms") == exemption

    (token,) = pick("token create tool --role auditor", "id")
    pick(f"compliance key assign {token} jane --purpose treatment")
    assert pick(f"compliance key assign {token} jane", "purpose") == ("treatment",)
    assert pick(f"compliance key assign {token} jane --purpose=", "purpose") == ("",)

    pick("drill schedule corruption daily --zone Europe/Berlin --rto 1h --yes")
    (schedule,) = pick("drill schedule corruption weekly --yes", "schedule")
    assert (schedule["cron"], schedule["zone"], "rto" in schedule["arguments"]) == ("weekly", "Europe/Berlin", True)

    with connected(read_cluster(cluster.root / "cluster.json")) as client:  # as a REST client does

        def set_escalation(**fields):
            policy = client.change(client.alerts.SetEscalation, client.alerts_pb.EscalationInfo(name="own", **fields))
            return list(policy.matchers), policy.remind_seconds

        def schedule_drill(**fields):
            request = client.drills_pb.ScheduleDrillRequest(scenario="corruption", cron="daily", **fields)
            stored = client.change(client.drills.ScheduleDrill, request).schedule
            return stored.zone, stored.window_seconds, "rto" in stored.arguments

        steps = [{"channels": ["*"]}]
        set_escalation(steps=steps, matchers=["rule=NodeDown"], remind_seconds=3600)
        assert set_escalation(steps=steps) == (["rule=NodeDown"], 3600)
        assert set_escalation(remind_seconds=0) == (["rule=NodeDown"], 0)
        assert set_escalation(steps=steps, replace=True) == ([], 0)
        assert schedule_drill(window_seconds=600) == schedule_drill() == ("Europe/Berlin", 600, True)
        assert schedule_drill(replace=True) == ("UTC", 0, False)
