"""What becomes of a stored value whose option is omitted."""

import pytest

from dwd.base.errors import Unavailable
from dwd.pb.admin.v1 import (
    admin_pb2,
    alerts_pb2,
    bucket_configuration_pb2,
    drills_pb2,
    iam_pb2,
    jobs_pb2,
    ldap_pb2,
    lifecycle_pb2,
)


@pytest.mark.parametrize(
    ("line", "method", "fields"),
    [
        ("user quota ann --bytes=1KiB", "SetQuota", {"holder": "user", "bytes": 1024}),
        ("user quota ann --objects=0", "SetQuota", {"holder": "user", "objects": 0}),
        ("user quota ann --none", "SetQuota", {"holder": "user"}),
        ("bucket set ann --encryption=on", "SetBucketAtRest", {"encryption": "on"}),
        ("bucket set ann --named-key=", "SetBucketAtRest", {"named_key": ""}),
        ("remote add ann --node-environment", "SetRemote", {"source": "environment"}),
        (
            "remote add ann --node-environment --ca= --no-virtual-host",
            "SetRemote",
            {"source": "environment", "authority": b"", "virtual_host": False},
        ),
        ("backup repo schedule ann prune daily", "ScheduleUpkeep", {"work": "prune", "cron": "daily"}),
    ],
)
def test_request_has_only_the_options_that_were_given(dwctl, node, line, method, fields):
    node.answers[method] = Unavailable("test.end", "the request is all that counts")
    dwctl(*line.split())
    assert {field.name: value for field, value in node.asked[-1][1].ListFields()} == {"name": "ann", **fields}


@pytest.mark.parametrize(
    ("option", "is_locked", "kinds"),
    [
        ("on", True, ["versioning"]),
        ("on", False, ["versioning", "object-lock"]),
        ("no-retention", True, ["versioning", "object-lock"]),
    ],
)
def test_turning_object_lock_on_again_keeps_the_default_retention(dwctl, node, option, is_locked, kinds):
    node.configuration, node.configuration_pb = node, bucket_configuration_pb2
    stored = bucket_configuration_pb2.BucketConfigurationInfo(object_lock=is_locked)
    node.answers |= {"GetBucketConfiguration": stored, "SetBucketConfiguration": stored}
    node.answers |= {"CheckDocument": bucket_configuration_pb2.CheckDocumentReply(), "GetBucket": admin_pb2.Bucket()}
    assert dwctl("bucket", "set", "ledger", "--object-lock", option).code == 0
    assert [request.kind for method, request in node.asked if method == "SetBucketConfiguration"] == kinds


@pytest.mark.parametrize(
    ("option", "change"),
    [
        ("--remind=0s", {"remind_seconds": 0}),
        ("--match=", {"matchers": []}),
        ("--step=pager", {"steps": [{"channels": ["pager"]}]}),
    ],
)
def test_escalation_policy_changes_only_in_what_is_given(dwctl, node, option, change):
    old = {
        "name": "urgent",
        "matchers": ["node=n1"],
        "steps": [{"channels": ["chat"]}],
        "remind_seconds": 60,
        "group_by": ["node"],
    }
    node.answers["ListEscalations"] = alerts_pb2.ListEscalationsReply(escalations=[old])
    node.answers["SetEscalation"] = alerts_pb2.EscalationInfo()
    assert dwctl("alert", "escalation", "set", "urgent", option).code == 0
    assert node.asked[-1][1] == alerts_pb2.EscalationInfo(**old | change, replace=True)


def test_drill_schedule_and_canaries_change_only_in_what_is_given(dwctl, node):
    kept = {"scenario": "full-restore", "repo": "vault"}
    old = {"scenario": "full-restore", "cron": "daily", "zone": "Europe/Berlin", "window_seconds": 60}
    scenario = {"name": "full-restore", "schedule": old | {"arguments": kept | {"rto": "1h"}}}
    node.answers["ListDrills"] = drills_pb2.ListDrillsReply(scenarios=[scenario], canaries={"every_seconds": 3})
    node.answers |= {"PlanJob": jobs_pb2.JobPlanInfo(), "ScheduleDrill": drills_pb2.DrillScenario()}
    node.answers["SetCanaries"] = drills_pb2.CanaryInfo()
    assert dwctl("drill", "schedule", "full-restore", "weekly", "--rto=", "--yes").code == 0
    assert node.asked[-1][1] == drills_pb2.ScheduleDrillRequest(
        **old | {"cron": "weekly", "arguments": kept}, replace=True
    )
    assert dwctl("drill", "canary", "on").code == 0
    assert node.asked[-1][1].every_seconds == 3


@pytest.mark.parametrize(("option", "seconds"), [("--user-filter=", 5), ("--sync-every=60s", 60)])
def test_sync_interval_changes_only_if_it_is_given(dwctl, node, option, seconds):
    node.ldap, node.ldap_pb = node, ldap_pb2
    node.answers["GetLdap"] = node.answers["SetLdap"] = ldap_pb2.LdapStatus(
        configured=True, settings={"sync_seconds": 5}
    )
    assert dwctl("ldap", "set", option).code == 0
    assert node.asked[-1][1].settings.sync_seconds == seconds


def test_node_of_release_1_5_is_sent_the_limit_that_was_omitted(dwctl, node):
    node.version = "1.5.0"
    node.answers |= dict.fromkeys(("ShowQuota", "SetQuota"), lifecycle_pb2.QuotaInfo(bytes=7, objects=9))
    assert dwctl("user", "quota", "ann", "--bytes=1KiB").code == 0
    assert (node.asked[-1][1].bytes, node.asked[-1][1].objects) == (1024, 9)


@pytest.mark.parametrize(
    "line",
    [
        "ldap set --user-filter=",
        "ldap attach cn=b --policy=p",
        "ldap detach cn=a --policy=p",
        "oidc set corp --audience=b",
        "oidc sign-on corp --scope=groups",
    ],
)
def test_edit_that_sends_back_stored_values_states_what_it_has_read(dwctl, node, line):
    node.ldap, node.ldap_pb, node.iam, node.iam_pb = node, ldap_pb2, node, iam_pb2
    status = ldap_pb2.LdapStatus(configured=True, settings={"policies": ["p:cn=a"]}, sha256="read")
    sign_on = {"client_id": "dwd", "rules": ["admin:sub=a"], "sha256": "read"}
    provider = iam_pb2.OidcProvider(name="corp", issuer="i", audiences=["a"], sign_on=sign_on, sha256="read")
    node.answers |= {"GetLdap": status, "SetLdap": status, "PutOidcProvider": provider, "SetSignOn": provider}
    node.answers["ListOidcProviders"] = iam_pb2.ListOidcProvidersReply(providers=[provider])
    assert dwctl(*line.split()).code == 0
    assert node.asked[-1][1].seen_sha256 == "read"
