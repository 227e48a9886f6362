"""Which calls, jobs and changes count as destructive, and who may approve them."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from google.protobuf.message_factory import GetMessageClass

from dwd.api.admin.rpc.middleware.calls import effect_of
from dwd.api.plugins.registry import CATALOGUE, method_descriptor
from dwd.base.regions import Region
from dwd.base.replication import Replication, Rule
from dwd.features.approvals import threats
from dwd.features.approvals.core.approvers import Identities, Identity
from dwd.features.approvals.core.operation import Operation, Treatment
from dwd.features.backup.api.backups import compare_protection
from dwd.net.keys import vault
from dwd.net.middleware.request import CHANGES
from dwd.node.built_in import BUILT_IN
from dwd.node.features import FEATURES
from dwd.pb.admin.v1.backups_pb2 import BackupSettings

JUDGED_BY_THEIR_EFFECTS = """
BucketRegions/SetBucketRegions ClusterFile/ApplyClusterFile ClusterSettings/ChangeSettings Jobs/StartJob
Lifecycle/SetLifecycleDay Runbooks/StartRunbook runbook.run
"""
HARMLESS = """
AccessReviews/AttestAccess AccessReviews/CancelAccessReview AccessReviews/ExpireAccess AccessReviews/OpenAccessReview
Admin/CreateAccessKey Admin/CreateBucket Admin/CreateUser Admin/DeleteAccessKey Admin/DeleteBucket Admin/DeleteObject
Admin/DeleteUser Admin/PutObject Admin/SetAccessKey Admin/SetUser AlertChannels/TestAlertChannels
Alerts/AcknowledgeAlerts Alerts/EndSilence Alerts/ResolveAlerts Alerts/RetryDeliveries Approvals/CancelApproval
Approvals/GrantApproval Audit/AddAnchor Audit/RotateAuditKey Audit/SealAudit Backups/FlushBackupPolicy
Browsing/DeleteListedObject Browsing/RestoreObjectVersion Browsing/UnshareObject BucketAccess/SetNewBuckets
BucketConfiguration/SetBucketConfiguration BucketConfiguration/SetBucketPolicy Bulk/CompleteUpload Bulk/OpenUpload
Bulk/PutPart ClusterFile/SetBucketSetting Compliance/AddGrant Compliance/AssignKey Compliance/CloseBreakGlass
Compliance/ConfirmTotp Compliance/EnrollTotp Admin/SetBucketOwner
Compliance/EnableFramework Compliance/OpenBreakGlass Compliance/ReviewBreakGlass Compliance/RevokeGrant
Compliance/RunSelfTests Conflicts/ResolveConflict Conflicts/SetConflictStrategy Consensus/ApplyRecovery
Consensus/ChangeMembers Consensus/CompactGroup Consensus/TransferLeadership Console/CreateLink
DataClasses/DecideClassProposal DataClasses/PlaceLegalHold Devices/SetScrubPeriod Diagnosis/MeasurePart
Drills/LendDrillIdentity Drills/ScheduleDrill Drills/SetCanaries Drills/StopDrills Failovers/SetAutoFailover
Failovers/UndrainRegion Geo/RetryDeadLetters Geo/SetBandwidth Geo/SyncRegions Healing/RetryRepairs Healing/SetHealing
Iam/AttachIamPolicy Iam/CreateIamGroup Iam/CreateIamRole Iam/DeleteIamGroup Iam/DeleteIamPolicy Iam/DeleteIamRole
Ldap/TestLdap
Iam/DeleteOidcProvider Iam/DetachIamPolicy Iam/PutIamPolicy Iam/PutOidcProvider Iam/SetIamGroup Iam/SetIamRole
Iam/SetIamDetails
Incidents/CloseIncident Incidents/OpenIncident Incidents/UpdateIncident Keys/CreateNamedKey
Keys/SetBucketAtRest Keys/SetDefaults Layouts/ApplyLayout Layouts/DropStagedLayout Layouts/PlanLayout
Layouts/SetLayoutAutomatic Lifecycle/SetQuota Lifecycle/SetStorageClass Monitor/AddAllowance Monitor/RemoveAllowance
Monitor/Unlock Operators/RenewOperator Profiles/SetTier RegionUpgrades/AllowRegionUpgrade
RegionUpgrades/ApproveRegionWeight RegionUpgrades/WithdrawFromRegionUpgrade Regions/BelieveRoster Regions/InitRegion
Regions/MergeBucket Regions/SecedeRegion Remotes/RemoveRemote Repositories/AddRepository
Repositories/UnlockRepository Runbooks/AbandonRunbookScript Runbooks/AnswerRunbookStep Runbooks/ApproveRunbookStep
Runbooks/ClaimRunbookScript Runbooks/PutRunbook Runbooks/RemoveRunbook Runbooks/ReportRunbookScript Siem/TestSink
Slos/ApplyObjectives Sql/CancelQuery SqlViews/CreateView SqlViews/DropView Tokens/CreateToken Tokens/RevokeToken
Topology/SetMaintenance Upgrades/PauseUpgrade Upgrades/ResumeUpgrade Validation/SetBucketRules

authority.drop authority.rotate backup.lock backup.run backup.verify bucket.copy bucket.undo cluster.verify device.drain
device.undrain drill.run failover.leader failover.node failover.zone keyring.rotate node.drain node.replace
node.undrain region.drain region.failback region.failover region.fence region.seed scrub shard.merge shard.move
shard.split upgrade.finalize upgrade.regions upgrade.roll upgrade.rollback
"""
"""These remove none of the protections in docs/how-to/approvals.md."""


def test_every_change_is_classified() -> None:
    features = (BUILT_IN, *FEATURES)
    services = [service for feature in features for service in feature.services]
    methods = [f"{each.name}/{name}" for each in services for name, access in each.access.items() if access.roles]
    changes = {name for name in methods if effect_of(name) in CHANGES}
    changes |= {job.name for feature in features for job in feature.jobs}
    classified = [*threats.METHODS, *threats.JOBS, *JUDGED_BY_THEIR_EFFECTS.split(), *HARMLESS.split()]
    assert changes - set(classified) == set(), "add these to dwd.features.approvals.threats, or to HARMLESS"
    assert sorted(classified) == sorted(changes)
    assert set(threats.SETTINGS) <= set(CATALOGUE)


def test_assessors_read_only_fields_that_exist() -> None:
    for name, assess in threats.METHODS.items():
        method = method_descriptor(name)
        assert not method.server_streaming, "only unary calls are guarded over REST"
        if assess.__name__ == "<lambda>":
            assess(SimpleNamespace(), GetMessageClass(method.input_type)())


@pytest.mark.parametrize(
    ("kind", "arguments", "treatment"),
    [
        ("object.delete", {"versions": "ALL"}, Treatment.DESTRUCTIVE),
        ("object.delete", {}, Treatment.BYPASS),
        ("bucket.mirror", {"delete": "true"}, Treatment.BYPASS),
        ("bucket.mirror", {"delete": "no"}, None),
        ("backup.prune", {"repo": "vault"}, Treatment.BYPASS),
        ("backup.prune", {"repo": "vault", "forget": "b1"}, Treatment.DESTRUCTIVE),
        ("backup.restore", {}, None),
        ("backup.restore", {"overwrite": "yes"}, Treatment.URGENT),
        ("backup.take_over", {"repo": "vault"}, None),
    ],
)
def test_job_is_judged_by_its_arguments_in_any_spelling(kind, arguments, treatment) -> None:
    threat = threats.assess_job(kind, arguments, force=False)
    assert (threat and threat.treatment) is treatment


def assess(method: str, context=None, **fields):
    return threats.METHODS[method](context, GetMessageClass(method_descriptor(method).input_type)(**fields))


def test_forced_prune_alerts_and_a_schedule_avoids_no_delay() -> None:
    assert threats.assess_job("backup.prune", {"repo": "vault"}, force=True).treatment is Treatment.DESTRUCTIVE
    assert assess("Repositories/ScheduleUpkeep", work="prune", cron="* * * * *").treatment is Treatment.BYPASS
    assert assess("Repositories/ScheduleUpkeep", work="prune", cron="off") is None


def test_approval_for_a_sink_covers_one_endpoint_and_holds_no_secret() -> None:
    first, second = (
        assess("Siem/AddSink", replace=True, endpoint=f"https://u:hush@{host}/hush?hush", secret="hush")
        for host in "ab"
    )
    assert first != second
    assert "hush" not in str(first)


def test_moving_a_key_to_another_vault_is_destructive(monkeypatch) -> None:
    rows = {"local": SimpleNamespace(sealed_key=b""), "wrapped": SimpleNamespace(sealed_key=b"v")}
    meta = SimpleNamespace(view=SimpleNamespace(named_key=rows.get))
    transit = vault.Transit(address="https://a", mount="transit", key="k", secret="old")
    monkeypatch.setattr(vault, "is_in_vault", bool)
    monkeypatch.setattr(vault, "open_vault_key", lambda *_: SimpleNamespace(transit=transit))

    def treat(name: str, endpoint: str = "https://a/", key: str = "transit/k") -> Treatment:
        context = SimpleNamespace(meta=meta, keyring=lambda: None)
        return assess("Keys/PutVaultKey", context, name=name, endpoint=endpoint, key=key, secret="new").treatment

    assert {treat("new"), treat("wrapped")} == {Treatment.URGENT}
    assert {treat("local"), treat("wrapped", "https://b"), treat("wrapped", key="transit/j")} == {Treatment.DESTRUCTIVE}


def limit_to(prefix: str, **more) -> Replication:
    return Replication(regions=("eu", "us"), rules=(Rule(region="us", prefix=prefix, **more),))


@pytest.mark.parametrize(
    ("wide", "narrow"),
    [
        (Replication(), Replication(regions=("eu",))),
        (Replication(), limit_to("a")),
        (limit_to("a"), limit_to("ab")),
        (limit_to("a"), limit_to("a", enabled=False)),
        (limit_to("a"), limit_to("a", tags=(("k", "v"),))),
        (limit_to("a"), Replication(regions=("eu",))),
    ],
)
def test_region_loses_copies_only_when_replication_narrows(wide, narrow) -> None:
    us = Region(number=2, name="us")
    assert threats.loses_copies(us, wide, narrow)
    assert not threats.loses_copies(us, narrow, wide)
    assert not threats.loses_copies(us, narrow, narrow)


@pytest.mark.parametrize(
    ("old", "changes", "weakened"),
    [
        ({"keep_last": 5}, {"keep_last": 1}, ["keep_last"]),
        ({"keep_last": 5}, {"keep_last": 0}, []),
        ({"keep_last": 5}, {"keep_daily": 7, "urgent": True, "schedule": "daily"}, []),
        ({"keep_last": 5}, {"keep_last": 0, "keep_daily": 1}, ["keep_last"]),
        ({}, {"keep_daily": 7}, ["keep_daily"]),
        ({"schedule": "daily", "continuous": True}, {"schedule": "", "continuous": False}, ["schedule", "continuous"]),
        ({}, {"bucket": "b", "prefix": "p"}, ["bucket", "prefix"]),
        ({"bucket": "b", "prefix": "p"}, {"bucket": "", "prefix": ""}, []),
    ],
)
def test_backup_policy_is_weakened_only_when_it_keeps_less(old, changes, weakened) -> None:
    assert compare_protection(BackupSettings(**old), BackupSettings(**changes)) == weakened


KNOWN = {
    "ann": Identity(created_unix_ms=1),
    "bob": Identity(created_unix_ms=2),
    "ann's": Identity(created_unix_ms=3, creator="ann"),
    "ann's next": Identity(created_unix_ms=4, creator="ann's"),
    "bob's": Identity(created_unix_ms=5, creator="bob"),
    "bob's late": Identity(created_unix_ms=11, creator="bob"),
    "earlier bob's": Identity(created_unix_ms=1, creator="bob"),
    "orphan": Identity(created_unix_ms=6, creator="gone"),
    "circle": Identity(created_unix_ms=7, creator="circle"),
}


@pytest.mark.parametrize(
    ("who", "approvers"), [("ann", {"bob", "bob's"}), ("ann's", {"bob", "bob's"}), ("orphan", set())]
)
def test_only_an_older_credential_of_another_person_approves(who, approvers) -> None:
    identities = Identities(KNOWN.get)
    operation = Operation(
        id="r1", origin="eu", who=who, what="", person=identities.find_person(who), requested_unix_ms=10
    )
    assert {name for name in KNOWN if not identities.explain_refusal(name, operation)} == approvers
