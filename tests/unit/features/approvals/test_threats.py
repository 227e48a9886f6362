"""Which calls, jobs and changes count as destructive, and who may approve them."""

from types import SimpleNamespace

import pytest
from google.protobuf.message_factory import GetMessageClass

from dwd.api.admin.rpc.middleware.calls import effect_of
from dwd.api.plugins import registry
from dwd.api.plugins.access import ADMINS, PREFIX, Access
from dwd.api.plugins.feature import Feature
from dwd.api.plugins.registry import CATALOGUE, method_descriptor
from dwd.base.regions import Region
from dwd.base.replication import Replication, Rule
from dwd.base.settings.proposal import Proposal
from dwd.features.approvals import threats
from dwd.features.approvals.core.approvers import Identities, Identity
from dwd.features.approvals.core.operation import Operation, Treatment
from dwd.features.approvals.declarations import HARMLESS, HARMLESS_DOCUMENTS
from dwd.features.approvals.threats import DOCUMENTS, assess_document
from dwd.features.backup.api.backups import compare_protection
from dwd.features.backup.core.timetable import Timetable
from dwd.net.keys import vault
from dwd.net.middleware.guard import DocumentChange
from dwd.net.middleware.request import CHANGES, Interface, Request
from dwd.node.built_in import BUILT_IN
from dwd.node.features import FEATURES
from dwd.objects import documents
from dwd.objects.access.stored_format import ACL, BLOCK, OWNERSHIP, POLICY
from dwd.pb.admin.v1.backups_pb2 import BackupSettings


def test_every_change_is_classified() -> None:
    features = (BUILT_IN, *FEATURES)
    services = [service for feature in features for service in feature.services]
    methods = [f"{each.name}/{name}" for each in services for name, access in each.access.items() if access.roles]
    changes = {name for name in methods if effect_of(name) in CHANGES}
    changes |= {job.name for feature in features for job in feature.jobs}
    changes |= {setting.name for feature in features for setting in feature.settings}
    classified = [*threats.METHODS, *threats.JOBS, *threats.SETTINGS, *threats.OPERATING_SETTINGS, *HARMLESS]
    classified += threats.NODE_SAFEGUARDS
    classified += [name for name in methods if registry.METHODS[PREFIX + name].is_harmless]
    classified += [name for feature in features for name in feature.removes_protection]
    assert changes - set(classified) == set(), "give a method `approval` in its .proto, or see dwd/features/approvals"
    assert sorted(classified) == sorted(changes)


def test_every_bucket_document_is_classified() -> None:
    kinds = {*documents.READS, *documents.WRITES, *documents.FENCED, POLICY, ACL, OWNERSHIP, BLOCK}
    assert sorted([*DOCUMENTS, *HARMLESS_DOCUMENTS, "replication"]) == sorted(kinds)


def test_every_field_of_a_backup_policy_is_classified() -> None:
    def fill(text: str, number: int) -> BackupSettings:
        values = {str: text, int: number, bool: number == 1}
        return BackupSettings(
            **{field.name: values[type(field.default_value)] for field in BackupSettings.DESCRIPTOR.fields}
        )

    judged = {*compare_protection(fill("a", 1), fill("b", 2)), *compare_protection(fill("b", 2), fill("a", 1))}
    assert set(BackupSettings.DESCRIPTOR.fields_by_name) - judged == {"zone", "urgent", "hold_bytes_fixed"}


EXPIRY = b'{"rules":[{"id":"a","expires":{"days":30}}]}'


@pytest.mark.parametrize(
    ("kind", "before", "after", "treatment"),
    [
        ("object-lock", b"enabled compliance 30 days", b"enabled", Treatment.DESTRUCTIVE),
        ("object-lock", b"enabled compliance 1 years", b"enabled compliance 30 days", Treatment.DESTRUCTIVE),
        ("object-lock", b"enabled compliance 30 days", b"enabled governance 1 years", Treatment.DESTRUCTIVE),
        ("object-lock", b"enabled governance 30 days", b"enabled compliance 1 years", None),
        ("object-lock", b"", b"enabled", None),
        ("object-lock", b"damaged", b"enabled", Treatment.URGENT),
        ("versioning", b"enabled", b"suspended", Treatment.BYPASS),
        ("versioning", b"enabled", b"enabled", None),
        ("versioning", b"", b"suspended", None),
        ("lifecycle", EXPIRY, EXPIRY.replace(b"30", b"1"), Treatment.URGENT),
        ("lifecycle", EXPIRY, b"", None),
        ("cors", b"x", b"", None),
        ("undeclared", b"x", b"", Treatment.URGENT),
    ],
)
def test_bucket_document_is_judged_by_what_it_replaces(kind, before, after, treatment) -> None:
    threat = assess_document(DocumentChange(bucket="data", kind=kind, before=before, after=after))
    assert (threat and threat.treatment) is treatment


async def assess_settings(stored: dict[str, str], edits: dict[str, str]):
    def encode(texts: dict[str, str]) -> dict[str, str]:
        settings = {key: CATALOGUE[key.partition("@")[0]] for key in texts}
        return {key: text and settings[key].kind.store(settings[key].parse(text)) for key, text in texts.items()}

    return await threats.assess(None, Request(door=Interface.GRPC), Proposal(CATALOGUE, encode(stored), encode(edits)))


@pytest.mark.parametrize(
    ("key", "strong", "weak"),
    [
        ("audit.objects@bucket/data", "all", "writes"),
        ("survival.goal", "node", "device"),
        ("security.monitor", "on", "off"),
        ("security.ransomware.answer", "auto", "note"),
        ("backup.verify_budget", "1GiB", "0"),
        ("scrub.period", "7", "365"),
        ("scrub.yearly_budget", "unlimited", "1TiB"),
        ("heal.pace", "auto", "64KiB"),
        ("geo.bandwidth", "unlimited", "1MB/s"),
    ],
)
async def test_operating_setting_is_reported_only_when_weakened(key, strong, weak) -> None:
    assert (await assess_settings({key: strong}, {key: weak})).treatment is Treatment.URGENT
    assert await assess_settings({key: weak}, {key: strong}) is None


@pytest.mark.parametrize(
    ("key", "strong", "weak"),
    [
        ("s3.uploads_without_hash", "false", "true"),
        ("s3.public_metrics", "false", "true"),
        ("tls.s3_plain_too", "false", "true"),
        ("tls.s3_certificate_id", "a" * 16, "none"),
        ("s3.trusted_proxies", "10.0.0.0/24", "10.0.0.0/8"),
        ("s3.trusted_proxies", "10.0.0.1", "10.0.0.1,::1"),
        ("s3.signature_v2", "auto", "true"),
        ("gc.orphan_grace_seconds", "172800", "86400"),
    ],
)
async def test_node_safeguard_waits_only_when_weakened(key, strong, weak) -> None:
    assert (await assess_settings({key: strong}, {key: weak})).treatment is Treatment.BYPASS
    assert await assess_settings({key: weak}, {key: strong}) is None
    assert key in str(await assess_settings({key: strong}, {key: weak, "lifecycle.day_seconds": "60"}))


@pytest.mark.parametrize(
    ("declared", "treatment"),
    [({}, Treatment.URGENT), ({"Added/Wipe": True}, Treatment.DESTRUCTIVE), ({"Added/Wipe": False}, None)],
)
async def test_method_of_an_added_feature_waits_only_if_it_says_so(monkeypatch, declared, treatment) -> None:
    monkeypatch.setitem(registry.REGISTERED, "added", Feature(name="added", removes_protection=declared))
    monkeypatch.setitem(registry.METHODS, f"{PREFIX}Added/Wipe", Access(roles=ADMINS))
    request = Request(door=Interface.GRPC, action="Added/Wipe", message=BackupSettings(repo="hush"))
    threat = await threats.assess(None, request, None)
    assert (threat and threat.treatment) is treatment
    assert "hush" not in str(threat)


@pytest.mark.parametrize(("cron", "days"), [("* * * * *", 1), ("30 4 * * *", 1), ("weekly", 7), ("0 0 1,2 * *", 30)])
def test_schedule_is_measured_by_its_longest_gap(cron, days) -> None:
    assert Timetable(cron=cron, zone="Europe/Berlin").measure_longest_gap_days(1_800_000_000_000) == days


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


async def test_forced_prune_alerts_and_a_schedule_avoids_no_delay() -> None:
    assert threats.assess_job("backup.prune", {"repo": "vault"}, force=True).treatment is Treatment.DESTRUCTIVE
    assert (await assess("Repositories/ScheduleUpkeep", work="prune", cron="* * * * *")).treatment is Treatment.BYPASS
    assert await assess("Repositories/ScheduleUpkeep", work="prune", cron="off") is None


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
        ({}, {"bytes_per_second": 1, "rpo_objective_seconds": 900}, ["bytes_per_second"]),
        (
            {"bytes_per_second": 1, "rpo_objective_seconds": 9},
            {"bytes_per_second": 0, "rpo_objective_seconds": 0},
            ["rpo_objective_seconds"],
        ),
        ({"continuous": True}, {"rpo_objective_seconds": 900}, ["rpo_objective_seconds"]),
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
