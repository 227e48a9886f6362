"""A restored cluster is the cluster that was lost, and says how far it is from that."""

import json
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import Conflict, SafetyRefused
from dwd.base.formats.classification import (
    Classification,
    DataClass,
    Hold,
    decode_classification,
    encode_classification,
)
from dwd.base.formats.compliance import Framework
from dwd.base.ids import ClusterId, JobId, Stamp
from dwd.base.json_form import to_json
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.base.work import Work
from dwd.blocks.placement.core.choice import validate
from dwd.blocks.placement.core.domains import Domains
from dwd.features.alerting.channels.core.channel import Channel, Kind, Secrets
from dwd.features.alerting.channels.store import ChannelStore
from dwd.features.alerting.engine.core.values import RuleOverride
from dwd.features.alerting.engine.store import EngineStore
from dwd.features.audit.siem.core.sinks import Cursor, Sink, SinkKind
from dwd.features.audit.siem.store import SinkStore
from dwd.features.backup.capture import tree_builder
from dwd.features.backup.capture.archiver import Shipper
from dwd.features.backup.capture.policies import set_policy
from dwd.features.backup.capture.policy_cursors import policy_cursors
from dwd.features.backup.capture.scope_watcher import ScopeWatcher
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import Policy, Repo, policies, repos
from dwd.features.backup.catalogue.lookup import open_named_repo
from dwd.features.backup.control import snapshot_control
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.core.timetable import Timetable
from dwd.features.backup.maintenance.repo_scan import RepoScan
from dwd.features.backup.maintenance.status import schedule_maintenance
from dwd.features.backup.restore import progress
from dwd.features.backup.restore.bootstrap import ORIGIN, BootstrapSpec, BootstrapWorker
from dwd.features.backup.restore.core.spec import format_stamp_time
from dwd.features.backup.restore.history import read_restore_record
from dwd.features.backup.restore.instant import InstantRestores
from dwd.features.backup.restore.progress import status_lines
from dwd.features.backup.restore.sources import Sources
from dwd.features.backup.schedules import schedules
from dwd.features.compliance.enforcement.core.grants import Grant, GrantRole, Purpose
from dwd.features.compliance.enforcement.grant_store import GrantStore
from dwd.features.sql.files.views import Views, new_view
from dwd.meta.core.control.commands import (
    ChangeIam,
    CreateAccessKey,
    CreateNamedKey,
    CreateUser,
    SetBucketDocument,
    SetNamedKeyState,
)
from dwd.meta.core.control.iam.entities import Entity, Verb, build_edit
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.control.records.commands import SetRecord
from dwd.meta.core.control.rows import Standing
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.net.keys.access_keys import encrypt_secret, new_access_key
from dwd.net.keys.data_keys import NAMED_PURPOSE, OpenedKeys, new_key
from dwd.objects.core.encryption_options import ENCRYPTION_OPTIONS, EncryptionOptions, encode_options
from dwd.objects.encryption import Encryption, EncryptionMode, KmsOptions
from dwd.objects.restores_port import OBJECT_LOST
from dwd.objects.values import ObjectHeaders
from dwd.regions.approval_delay import ACTIVATION, read_delay_seconds
from tests.support.fakes.dr_node import dr_node
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.missing_list import read_missing
from tests.support.fakes.regions import later
from tests.support.fakes.restore_site import OWNER, Site, kinds_of
from tests.support.features.backup import BLOCK
from tests.support.jobs.on_real_node import kill_at_each_change

pytestmark = pytest.mark.slow

HOOK, SECRETS = Channel(name="hook", kind=Kind.WEBHOOK), Secrets(url="https://hook.example/x", key="k")
SINK = Sink(name="siem", kind=SinkKind.SPLUNK, endpoint="https://siem.example:8088", cursor=Cursor(next=900))
TUNING = RuleOverride(rule="NodeFull", threshold=0.5)
SETTINGS = {"audit.objects@bucket/photos": "writes", "compliance.hipaa@bucket/photos": "on", "survival.goal": "zone"}


def channels(site: Site) -> ChannelStore:
    return ChannelStore(meta=site.meta, clock=CLOCK, ring=site.parts.ring)


def register(site: Site) -> GrantStore:
    return GrantStore(meta=site.meta, clock=CLOCK, ring=site.parts.ring)


async def restored(site: Site, repo: str = ORIGIN, **arguments: str) -> JobId:
    await site.proof(job := await site.node.start("backup.restore", repo=repo, accounts="true", **arguments))
    return job


@pytest.fixture
async def lost(site: Site) -> Site:
    await channels(site).add(HOOK, SECRETS, replace=False)
    await site.parts.records("siem.sink", Sink).put(SINK.name, SINK, secret=b"token")
    await EngineStore(site.meta, CLOCK, CLOCK.unix_ms).change(lambda draft: draft.tunings.update({TUNING.rule: TUNING}))
    edits = tuple(SettingEdit(key=key, value=value) for key, value in SETTINGS.items())
    await site.meta.control(ChangeSettings(edits=edits, by="op"), deadline=soon())
    await set_policy(site.parts, "all", Policy(repo="vault"), Timetable(cron="daily"), by="op")
    await schedule_maintenance(site.parts, "vault", "prune", "daily", by="op")
    await site.put("k", b"1")
    return site


@pytest.fixture
async def new(tmp_path: Path, site: Site) -> AsyncIterator[Site]:
    """Knows the repository as `dwd init --from-backup` leaves it."""
    async with dr_node(tmp_path / "new", kinds_of, cluster=ClusterId("f" * 32)) as node:
        kept = await repos(site.parts).find("vault")
        assert kept
        origin = Repo(location=kept.value.location, read_only=True)
        await repos(node.parts).put(ORIGIN, origin, secret=repos(site.parts).decrypt_secret(kept))
        yield Site(node)


async def test_everything_comes_back_and_what_reaches_out_waits_for_the_take_over(
    lost: Site, new: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(new.parts.objects.blocks, "validate", lambda policy: validate(policy, Domains(zones=((3,),))))
    old_row = lost.meta.view.bucket("photos")
    assert old_row
    grant = Grant(id="1", bucket="photos", person="ann", role=GrantRole.READER, purpose=next(iter(Purpose)))
    await register(lost).grants.put(grant.name, replace(grant, bucket_created=old_row.created))
    await register(lost).grants.put("photos/eve/2", replace(grant, person="eve", bucket_created=old_row.created - 1))
    await lost.meta.control(SetBucketDocument(bucket="photos", kind="new-kind", document=b"x"), deadline=soon())
    await lost.meta.control(SetRecord(path="audit.anchor/far", body=b"{}"), deadline=soon())
    await lost.back_up()
    ledger = EngineStore(new.meta, CLOCK, CLOCK.unix_ms)
    await ledger.change(lambda draft: draft.allocate_number("alert"))

    tasks = "\n".join((await read_restore_record(new.parts, await restored(new))).remaining)

    topology, row = new.meta.view.topology(), new.meta.view.bucket("photos")
    assert row
    assert enabled_frameworks(topology, "photos") == {Framework.HIPAA}
    assert (topology.setting("audit.objects@bucket/photos"), topology.setting("survival.goal")) == ("writes", "")
    assert new.meta.view.documents("photos")["new-kind"] == b"x"
    assert (await ledger.read()).tunings == {TUNING.rule: TUNING}
    assert register(new).grants.read_cached() == {grant.name: replace(grant, bucket_created=row.created)}
    assert all(words in tasks for words in ("take-over origin", "SIEM sink (1)", "survival.goal was zone", "anchor"))
    sinks = SinkStore(new.meta, CLOCK, new.parts.ring)
    assert (await channels(new).all(), await sinks.all(), schedules(new.parts).read_local(new.meta.view)) == (
        (),
        [],
        (),
    )
    assert "alert channel (1)" in next(progress.status_lines(new.parts))

    ended = await new.node.run("backup.take_over", repo=ORIGIN)

    assert "dwctl backup repo schedule vault prune 'daily'" in ended.result, ended.error
    assert await channels(new).open("hook") == (HOOK, SECRETS)
    sink = await sinks.find("siem")
    assert (sink.value.endpoint, sink.value.cursor.next, sinks.secret(sink)) == (SINK.endpoint, 1, "token")
    assert [(kept.name, kept.value.read_only) async for kept in repos(new.parts).each()] == [("vault", False)]
    assert [kept.name async for kept in schedules(new.parts).each()] == ["backup/all"]
    (first,) = (await new.parts.jobs.page(over=True, kind="backup.run", limit=9, deadline=soon())).jobs
    assert (await new.node.ended(first.job)).state is JobState.DONE
    assert not list(progress.status_lines(new.parts))
    assert (await lost.node.run("backup.run", policy="all")).error_code == "repository.not_owner"


async def test_new_schedule_of_a_task_keeps_its_time_zone(site: Site) -> None:
    await schedule_maintenance(site.parts, "vault", "prune", "daily", zone="Europe/Berlin", by="op")
    await schedule_maintenance(site.parts, "vault", "prune", "weekly", by="op")
    timetables = [record.value.timetable async for record in schedules(site.parts).each()]
    assert Timetable(cron="weekly", zone="Europe/Berlin") in timetables


async def change_settings(site: Site, values: dict[str, str]) -> None:
    edits = tuple(SettingEdit(key=key, value=value) for key, value in values.items())
    await site.meta.control(ChangeSettings(edits=edits, by="op"), deadline=soon())


@pytest.mark.parametrize("drill", [False, True])
async def test_survival_goals_that_the_cluster_meets_come_back_except_in_a_drill(
    site: Site, new: Site, drill: bool
) -> None:
    goals = {"survival.goal": "device", "survival.goal@bucket/photos": "device"}
    await change_settings(site, goals)
    await site.back_up()
    job = await restored(new, **({"drill": "true"} if drill else {}))
    assert [new.meta.view.topology().setting(key) for key in goals] == ["" if drill else "device"] * 2
    assert drill or "survival.goal" not in str((await read_restore_record(new.parts, job)).remaining)


@pytest.mark.parametrize(("own", "seconds"), [("", 3_600), ("2h", 7_200)])
async def test_take_over_brings_back_the_approval_delay_but_never_shortens_one(
    lost: Site, new: Site, own: str, seconds: int
) -> None:
    await change_settings(lost, {"approvals.delay": "1h"})
    await lost.back_up()
    tasks = (await read_restore_record(new.parts, await restored(new))).remaining
    assert any("operators before the take-over" in task for task in tasks)
    assert read_delay_seconds(new.meta.view) == 0
    if own:
        await change_settings(new, {"approvals.delay": own})
    assert (await new.node.run("backup.take_over", repo=ORIGIN)).state is JobState.DONE
    assert read_delay_seconds(new.meta.view) == seconds
    assert own or new.meta.view.has_records(ACTIVATION)


async def test_sql_views_come_back_only_with_the_accounts(site: Site, new: Site) -> None:
    old_views, views = (Views(one.meta, one.node.node.context, CLOCK) for one in (site, new))
    view = new_view("sales", "photos/**/*.csv", "", "One row for each sale", taken=())
    kept = await old_views.create(view, replacing=False, by="op")
    await site.back_up()
    await new.proof(await new.node.start("backup.restore", repo=ORIGIN))
    assert await views.list_all() == []
    await restored(new)
    assert await views.list_all() == [kept]


async def test_holds_and_frameworks_come_back_without_a_bucket_and_add_to_those_here(lost: Site, new: Site) -> None:
    def held(name: str) -> SetRecord:
        holds = (Hold(name=name, data_class=DataClass.PHI, everywhere=True),)
        return SetRecord(path="classes/*", body=encode_classification(Classification(holds=holds)))

    await lost.meta.control(held("old case"), deadline=soon())
    await new.meta.control(held("new case"), deadline=soon())
    await lost.delete("k")
    await lost.objects.delete_bucket(OWNER, "photos", deadline=soon())
    await lost.back_up()
    await restored(new)
    (row,) = new.meta.view.records("classes/*")
    assert {hold.name for hold in decode_classification(row.body).holds} == {"old case", "new case"}
    assert enabled_frameworks(new.meta.view.topology(), "photos") == {Framework.HIPAA}


async def test_take_over_goes_on_when_its_runner_is_killed_at_each_change(
    lost: Site, new: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    await lost.back_up()
    await restored(new)
    kills = kill_at_each_change(monkeypatch, new.node, "backup.take_over")
    ended = await new.node.run("backup.take_over", repo=ORIGIN)
    assert "vault prune" in ended.result, ended.error
    assert ended.attempts >= len(kills) - 1 > 30
    assert [(kept.name, kept.value.read_only) async for kept in repos(new.parts).each()] == [("vault", False)]
    assert await channels(new).all() == (HOOK,)


async def test_take_over_says_and_records_where_the_old_archive_ends(site: Site, new: Site, tmp_path: Path) -> None:
    await policies(site.parts).put("all", policy := Policy(repo="vault", continuous=True))
    await site.back_up()
    await site.put("k", b"1")
    track = await policy_cursors(site.parts).find("all")
    assert track
    await Shipper(site.parts, "all", policy, track.value).archive_changes(Stamp(0))
    ((folder, end),) = (await repo_lock.read_claims(site.parts, "vault")).shipped.items()
    await restored(new, backup="b1")

    ended = await new.node.run("backup.take_over", repo=ORIGIN)

    assert f"policy all in vault ends at {format_stamp_time(Stamp(end))}" in ended.result, ended.error
    next((tmp_path / "vault" / folder).glob("0*/*")).unlink()
    scan = RepoScan(await open_named_repo(new.parts, "vault"))
    await scan.scan_all({}, await repo_lock.read_archive_stamps(new.parts, "vault"))
    assert "the archive after b1" in "".join(scan.findings.values())


@pytest.mark.parametrize("is_lost", [True, False])
async def test_last_segment_is_missed_when_it_was_lost_with_the_cluster(
    site: Site, new: Site, tmp_path: Path, is_lost: bool
) -> None:
    await policies(site.parts).put("all", policy := Policy(repo="vault", continuous=True))
    await site.back_up()
    track = await policy_cursors(site.parts).find("all")
    assert track
    shipper = Shipper(site.parts, "all", policy, track.value)
    for key in "ab":
        await site.put(key, b"1")
        await shipper.archive_changes(Stamp(0))
    if is_lost:
        max((tmp_path / "vault").glob("archive/all/*/0*/*")).unlink()

    restore = await new.node.run("backup.restore", repo=ORIGIN, accounts="true")
    take_over = await new.node.run("backup.take_over", repo=ORIGIN)

    assert ["HAS LOST" in said for said in (restore.error, take_over.result)] == [is_lost] * 2
    assert restore.error_code == ("restore.incomplete" if is_lost else "")
    assert "outdated copy" in restore.error + restore.result
    scan = RepoScan(await open_named_repo(new.parts, "vault"))
    await scan.scan_all({})
    assert (bool(scan.findings), len(list((tmp_path / "vault").glob("reached/*/*")))) == (is_lost, 1)


async def test_loss_stays_known_when_the_take_over_renames_the_repository(
    site: Site, new: Site, tmp_path: Path
) -> None:
    for key in "ac":
        await site.put(key, BLOCK)
    await site.back_up()
    for pack in list((tmp_path / "vault").glob("packs/*")):
        pack.unlink()
    restore = await new.node.run("backup.restore", repo=ORIGIN, accounts="true")
    assert not (await new.node.run("backup.take_over", repo=ORIGIN)).error
    new.parts.objects.restores.port = InstantRestores(Sources(new.parts))
    assert [await new.try_get(key) for key in "abc"] == [OBJECT_LOST, None, OBJECT_LOST]
    assert [entry.key for entry in await read_missing(new, restore.job)] == ["a", "c"]
    assert "`dwctl restore vault --versions none`" in "".join(status_lines(new.parts))


async def test_plan_warns_when_the_target_has_dropped_the_newest_backup(site: Site, tmp_path: Path) -> None:
    for _ in range(2):
        await site.back_up()
    assert "HAS LOST" not in await site.plan()
    max((tmp_path / "vault").glob("manifests/*")).unlink()
    assert "HAS LOST" in await site.plan()


async def test_connect_resumes_channels_and_leaves_the_repository_alone(lost: Site, new: Site) -> None:
    await lost.back_up()
    await restored(new, connect="true")
    assert (await channels(new).all(), await policies(new.parts).find("all")) == ((HOOK,), None)
    await later()
    await lost.back_up()
    with pytest.raises(SafetyRefused, match="has written"):
        await new.node.start("backup.take_over", repo=ORIGIN)
    assert not (await new.node.run("backup.take_over", discard="true")).error
    assert not list(progress.status_lines(new.parts))


async def test_bucket_is_guarded_when_it_is_restored_under_another_name(lost: Site) -> None:
    await policies(lost.parts).put("all", Policy(repo="vault", scope=Scope(bucket="photos")))
    await lost.back_up()
    await lost.restore(bucket="photos", to_bucket="copy")
    assert enabled_frameworks(lost.meta.view.topology(), "copy") == {Framework.HIPAA}


async def test_backup_of_an_earlier_release_is_restored_and_says_what_it_lacks(
    lost: Site, new: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    def earlier_form(control: object, _: object) -> Work[tuple[bytes, bytes]]:
        yield
        fields = json.loads(to_json(control))
        del fields["local_settings"], fields["records"], fields["deleted_buckets"], fields["buckets"][0]["settings"]
        return json.dumps(fields).encode(), b""

    monkeypatch.setattr(tree_builder, "encode_control", earlier_form)
    await lost.back_up()
    assert "contains no alert channels" in (await new.node.ended(await restored(new))).result
    assert await new.get("k") == b"1"


async def test_archive_follows_records_but_not_their_progress_or_damage(lost: Site) -> None:
    watcher = ScopeWatcher(lost.parts, Scope())
    await watcher.look()
    before = watcher.control
    await lost.parts.records("siem.sink", Sink).put(SINK.name, replace(SINK, cursor=Cursor(next=901)))
    await watcher.look()
    assert watcher.control == before
    await channels(lost).remove("hook")
    await lost.meta.control(SetRecord(path="schedule/bad", body=b"\xff"), deadline=soon())
    await watcher.look()
    assert before != watcher.control == await snapshot_control(lost.parts, Scope())
    assert watcher.control.records
    assert "the damaged record schedule/bad" in watcher.control.records.left_out


async def test_drill_serves_by_no_saved_key_or_policy(lost: Site, new: Site) -> None:
    key = new_access_key()
    for command in (
        CreateUser(name="ann"),
        CreateAccessKey(access_key=key.id, user="ann", sealed_secret=encrypt_secret(lost.parts.ring, key)),
        SetBucketDocument(bucket="photos", kind="policy", document=b"{}"),
    ):
        await lost.meta.control(command, deadline=soon())
    await lost.back_up()
    await restored(new, drill="true")
    assert (new.meta.view.access_key(key.id).key, dict(new.meta.view.documents("photos"))) == (None, {})
    assert (await new.get("k"), await channels(new).all()) == (b"1", ())


async def test_encryption_options_come_back(site: Site, new: Site) -> None:
    sealed = OpenedKeys(site.parts.ring, purpose=NAMED_PURPOSE).encrypt_key("legal", new_key())
    await site.meta.control(CreateNamedKey(name="legal", sealed_key=sealed), deadline=soon())
    named, options = Encryption(mode=EncryptionMode.NAMED_KEY, named_key="legal"), EncryptionOptions(bucket_key=True)
    await site.objects.set_bucket_at_rest(OWNER, "photos", encryption=named, options=options, deadline=soon())
    await site.put("k", b"1", headers=ObjectHeaders(kms=KmsOptions(context="e30=")))
    await site.back_up()
    await restored(new)
    found = await new.objects.head(OWNER, "photos", "k", deadline=soon())
    assert found.headers.kms == KmsOptions(context="e30=", bucket_key=True)
    assert new.objects.known_document("photos", ENCRYPTION_OPTIONS) == encode_options(options)


async def test_named_key_stays_disabled_when_an_older_backup_is_restored(site: Site, new: Site) -> None:
    sealed = OpenedKeys(site.parts.ring, purpose=NAMED_PURPOSE).encrypt_key("legal", new_key())
    await site.meta.control(CreateNamedKey(name="legal", sealed_key=sealed), deadline=soon())
    await site.back_up()
    await site.meta.control(SetNamedKeyState(name="legal", standing=Standing.DISABLED), deadline=soon())
    await site.back_up()
    assert "legal was disabled later" in (await new.node.ended(await restored(new, backup="b1"))).result
    row = new.meta.view.named_key("legal")
    assert row
    assert row.standing is Standing.DISABLED


async def test_new_cluster_is_not_ready_until_its_objects_are_in_place(site: Site, fresh: Site) -> None:
    await site.put("k", b"1")
    await site.back_up()
    parts, order = (
        fresh.parts,
        BootstrapSpec(location="/x", secret=b"s", arguments={"repo": ORIGIN, "at": "latest"}, nodes=9),
    )
    founder = BootstrapWorker(parts, order, lambda: None)
    await founder.work()
    assert "has 9 nodes" in progress.why_not_ready(parts)
    assert list(progress.status_lines(parts)) == [f"restore: {progress.why_not_ready(parts)}"]
    (pending,) = progress.pending_restores(parts).read_local(fresh.meta.view)
    await progress.pending_restores(parts).put(ORIGIN, replace(pending.value, begun=True))
    await fresh.restore(bucket="photos", to_bucket="beside")
    assert "`dwctl restore origin --at latest`" in progress.why_not_ready(parts)

    async with fresh.halted_restore() as job:
        assert "restore objects" in progress.why_not_ready(parts)
        with pytest.raises(Conflict, match="not fully restored"):
            await fresh.node.start("backup.take_over", repo="vault")
    await fresh.proof(job)

    assert (progress.why_not_ready(parts), list(progress.status_lines(parts))) == ("", [])


@pytest.mark.parametrize("is_taken", [False, True])
async def test_keys_come_back_only_with_the_rights_that_they_had(site: Site, new: Site, *, is_taken: bool) -> None:
    guard = build_edit(Entity.POLICY, "guard", {"created": "1", "document": "{}"}, Verb.CREATE)
    key = new_access_key()
    edits = (
        guard,
        build_edit(Entity.GROUP, "staff", {"created": "1", "policy:guard": "yes"}, Verb.CREATE),
        build_edit(Entity.USER, "ann", {"group:staff": "yes"}),
        build_edit(Entity.KEY, key.id, {"expires": "7"}),
    )
    create = CreateAccessKey(access_key=key.id, user="ann", sealed_secret=encrypt_secret(site.parts.ring, key))
    await site.meta.control(CreateUser(name="ann"), deadline=soon())
    await site.meta.control(ChangeIam(edits=edits, key=create), deadline=soon())
    await site.back_up()
    if is_taken:
        other = build_edit(Entity.POLICY, "guard", {"created": "2", "document": "[]"}, Verb.CREATE)
        await new.meta.control(ChangeIam(edits=(other,)), deadline=soon())

    await restored(new)

    assert (new.meta.view.access_key(key.id).key is None) == is_taken
    assert (new.meta.view.user("ann").standing is Standing.DISABLED) == is_taken
    wanted = [{} if is_taken else site.meta.view.iam_attributes(one.kind, one.name) for one in edits[1:]]
    assert [new.meta.view.iam_attributes(one.kind, one.name) for one in edits[1:]] == wanted
