"""A command that knows of a gap prints what it has, and fails."""

import pytest

from dwd.base.errors import Corrupt
from dwd.pb.admin.v1 import (
    admin_pb2,
    alerts_pb2,
    audit_pb2,
    browsing_pb2,
    classes_pb2,
    compliance_pb2,
    diagnosis_pb2,
    events_pb2,
    geo_pb2,
    heal_pb2,
    jobs_pb2,
    keys_pb2,
    lifecycle_pb2,
    regions_pb2,
    remotes_pb2,
    restores_pb2,
)

NODES = admin_pb2.ClusterStatusReply(nodes=[{"id": "a1", "name": "n1"}, {"id": "a2", "name": "n2"}])
IMPORT = jobs_pb2.JobInfo(kind="bucket.import", arguments={"here": "photos"})
KEYS = [{"key": "a"}]


@pytest.mark.parametrize(
    ("line", "method", "reply", "gap", "code"),
    [
        ("heal damaged photos", "ListDamaged", heal_pb2.ListDamagedReply, {"counts": {"lost": 1}}, 1),
        (
            "bucket compare j1",
            "ListTransferDifferences",
            remotes_pb2.ListTransferDifferencesReply,
            {"differences": KEYS},
            1,
        ),
        ("backup missing j1", "ListMissingVersions", restores_pb2.ListMissingVersionsReply, {"versions": KEYS}, 1),
        ("geo lag photos --list", "ListUnreplicated", geo_pb2.ListUnreplicatedReply, {"changes": KEYS}, 1),
        ("node links", "ShowLinks", diagnosis_pb2.ShowLinksReply, {"nodes": [{"links": [{"state": "indirect"}]}]}, 1),
        ("region accounts", "ShowAccounts", regions_pb2.ShowAccountsReply, {"regions": [{"equal": False}]}, 1),
        ("region accounts", "ShowAccounts", regions_pb2.ShowAccountsReply, {"regions": [{"trouble": "down"}]}, 5),
        ("alert list", "ListAlerts", alerts_pb2.ListAlertsReply, {"more": True}, 1),
        ("alert list", "ListAlerts", alerts_pb2.ListAlertsReply, {"stale": True}, 5),
        ("alert outbox list", "ListDeliveries", alerts_pb2.ListDeliveriesReply, {"more": True}, 1),
        ("geo dead-letters list", "ListDeadLetters", geo_pb2.GeoChanges, {"more": True}, 1),
        ("job list", "ListJobs", jobs_pb2.ListJobsReply, {"more": True}, 1),
        ("events", "ListEvents", events_pb2.ListEventsReply, {"stale": True}, 5),
        ("audit query", "QueryAudit", audit_pb2.AuditPage, {"stale": True}, 5),
        ("audit tail", "QueryAudit", audit_pb2.AuditPage, {"stale": True}, 5),
        ("heal list", "ListRepairs", heal_pb2.ListRepairsReply, {"unreachable": ["n2"]}, 5),
        ("heal retry --all", "RetryRepairs", heal_pb2.RetryRepairsReply, {"unreachable": ["n2"]}, 5),
        ("worker list", "ListWorkers", admin_pb2.ListWorkersReply, {"unreachable": ["n2"]}, 5),
        ("worker list --node n1", "ListWorkers", admin_pb2.ListWorkersReply, {"unreachable": ["n2"]}, 0),
        ("worker gateways", "ListWorkers", admin_pb2.ListWorkersReply, {"unreachable": ["n2"]}, 5),
        ("why refusals", "Explain", jobs_pb2.ExplainReply, {"silent_nodes": ["n2"]}, 5),
        ("keyring disable k --yes", "SetNamedKey", keys_pb2.NamedKey, {"region_warning": "us has not confirmed"}, 5),
        (
            "compliance test",
            "RunSelfTests",
            compliance_pb2.ComplianceStatus,
            {"checks": [{"state": "not assessed"}]},
            5,
        ),
        ("user quota ann --all-regions", "ShowQuota", lifecycle_pb2.QuotaInfo, {"uncounted_buckets": 1}, 5),
    ],
)
def test_exit_code_tells_of_the_gap(dwctl, node, line, method, reply, gap, code):
    node.answers |= {"ClusterStatus": NODES, "GetJob": IMPORT, method: reply()}
    assert dwctl(*line.split(), "--json").code == 0
    node.answers[method] = reply(**gap)
    assert dwctl(*line.split(), "--json").code == code


@pytest.mark.parametrize(
    ("line", "method"),
    [
        ("heal damaged photos", "ListDamaged"),
        ("bucket compare j1", "GetJob"),
        ("backup missing j1", "ListMissingVersions"),
        ("geo lag photos --list", "ListUnreplicated"),
    ],
)
def test_an_error_never_has_the_exit_code_of_findings(dwctl, node, line, method):
    node.answers[method] = Corrupt("test.corrupt", "it cannot be read")
    ran = dwctl(*line.split())
    assert (ran.code, "it cannot be read" in ran.err) == (5, True)


@pytest.mark.parametrize(("complete", "code"), [(True, 0), (False, 1)])
def test_dispose_fails_if_data_may_remain(dwctl, node, monkeypatch, complete, code):
    monkeypatch.setattr("dwctl.commands.features.compliance.disposal.run_job", lambda *_, **__: IMPORT)
    node.answers["GetDisposal"] = classes_pb2.DisposalCertificate(complete=complete)
    assert dwctl("compliance", "dispose", "charts", "--reason", "expired", "--yes").code == code


@pytest.mark.parametrize(("options", "count", "code"), [((), 3_000, 1), (("--limit", "1000"), 1_000, 0)])
def test_object_list_fails_if_it_is_cut_without_being_asked(dwctl, node, monkeypatch, options, count, code):
    monkeypatch.setattr("dwctl.commands.objects.object_.ROWS_MAX", 3_000)
    node.answers["ListObjects"] = admin_pb2.ListObjectsReply(prefixes=["a/"] * 1_000, truncated=True)
    ran = dwctl("object", "list", "photos", "--json", *options)
    assert (len(ran.document["prefixes"]), ran.code) == (count, code)


def test_object_versions_reads_every_page(dwctl, node, monkeypatch):
    pages = {
        "": browsing_pb2.ListObjectVersionsReply(versions=[{"version": "2"}], next_key="a", next_version="2"),
        "2": browsing_pb2.ListObjectVersionsReply(versions=[{"version": "1"}]),
    }
    monkeypatch.setattr(node, "ask", lambda _method, request: pages[request.after_version])
    ran = dwctl("object", "versions", "photos", "a", "--json")
    assert ([each["version"] for each in ran.document["versions"]], ran.code) == (["2", "1"], 0)
