"""The job bucket.undo, and the writers that it relies on, on real metadata in one process."""

import random  # noqa: TID251 - seeded
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import InvalidArgument, NotFound, PermissionDenied, Unavailable
from dwd.base.formats.classification import Classification, DataClass, Hold, Label
from dwd.base.ids import job_name
from dwd.base.units import format_instant
from dwd.base.versions import Lock, LockMode, Versioning
from dwd.base.writers import LIFECYCLE_RULE, UNKNOWN, Writer, add_writer, read_writer
from dwd.features.backup.capture.archiver import Archiver
from dwd.features.backup.catalogue.entries import Policy, policies
from dwd.features.backup.restore.sources import Sources
from dwd.features.trash import restore_job
from dwd.features.undo.decisions import Decision, Outcome, Selection
from dwd.features.undo.job import UndoKind
from dwd.features.undo.overwriter import Overwriter
from dwd.features.undo.planner import list_decisions
from dwd.features.undo.reverter import revert_edits
from dwd.features.undo.scan import Scanner
from dwd.features.undo.spec import KIND, parse_spec
from dwd.meta.core.control.documents import OBJECT_LOCK
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.meta.core.shard.commands import DeleteObject, RevertKeys
from dwd.meta.core.shard.queries import ListVersions
from dwd.meta.core.shard.trash.commands import DropTrash
from dwd.meta.jobs.leased import LeasedJob
from dwd.meta.trash.client import Trash
from dwd.meta.trash.settings import TRASH_PERIOD
from dwd.objects.access.acl import Canned, canned_acl
from dwd.objects.access.decide import ObjectRules
from dwd.objects.bodies import GivenBody
from dwd.objects.core.edits import EDITS_MAX
from dwd.objects.core.headers import DEFAULT, decode_headers, encode_headers
from dwd.objects.core.lifecycle_rules import LIFECYCLE, Rule, Rules, When, encode_rules
from dwd.objects.core.names import version_name
from dwd.objects.core.object_lock import LockRule, encode_rule
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.lifecycle.executor import _build_move
from dwd.objects.new_objects import encode_access
from dwd.objects.restore import build_restore_command
from dwd.objects.setting_history import CHANGES_MAX, SettingChange, trim_history
from dwd.objects.values import Caller, CopySource, ObjectHeaders, Precondition
from dwd.objects.versions import build_description
from dwd.runtime.pacing import PACE_FULL
from tests.support.fakes.dr_node import backup_kinds, dr_node
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, federation, later
from tests.support.fakes.restore_site import OWNER, Site
from tests.support.fakes.solo_job import SoloJob

THIEF, OTHER = (Caller(user="u", access_key=key, admin=True) for key in ("leaked", "other"))
INCOMPLETE = "undo.incomplete"
PUBLIC = encode_access(ObjectRules(owner="u", acl=canned_acl(Canned.PUBLIC_READ, "u", "u")), "u")
LARGE = bytes(range(256)) * 100
EXPIRY = encode_rules(Rules(rules=(Rule(id="all", expires=When(days=1)),)))


async def no_senders(*_):
    return ()


@pytest.fixture
async def plain(tmp_path):
    def build_kinds(dr):
        return *backup_kinds(dr), UndoKind(Sources(dr), no_senders), restore_job.RestoreKind(dr.objects, None)

    async with dr_node(tmp_path / "n", build_kinds) as node:
        site = Site(node)
        await site.objects.create_bucket(OWNER, "photos", deadline=soon())
        yield site


@pytest.fixture
async def site(plain):
    await plain.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    return plain


async def turn_trash_off(site, bucket=""):
    edit = SettingEdit(key=TRASH_PERIOD.key(bucket=bucket), value="off")
    await site.meta.control(ChangeSettings(edits=(edit,), by="test"), deadline=soon())
    await site.meta.refresh_view(deadline=soon())


async def write(site, caller, bucket="photos", **bodies):
    for key, body in bodies.items():
        if body is None:
            await site.objects.delete(caller, bucket, key, deadline=soon())
        else:
            await site.objects.put(caller, bucket, key, GivenBody(body), headers=DEFAULT, deadline=soon())


async def list_rows(site, bucket="photos"):
    return (await site.meta.list_versions(ListVersions(bucket=bucket), deadline=soon())).versions


async def read_all(site, bucket="photos"):
    return {row.key: await site.get(row.key) for row in await list_rows(site, bucket) if row.latest and not row.marker}


async def now():
    await later()
    return format_instant(CLOCK.unix_ms())


async def undo(site, since, *, fails="", force=False, **arguments):
    plan = UndoKind.plan
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(UndoKind, "plan", lambda kind, given, **_: plan(kind, given, force=force))
        row = await site.node.run(KIND, bucket="photos", since=since, pace="0", **arguments)
    assert row.error_code == fails, row.error
    return row


@pytest.mark.parametrize(
    "headers", [DEFAULT, ObjectHeaders(user={"by": '"by":["a","b"]'}), ObjectHeaders(tags={'x"by': "["})]
)
def test_writer_survives_encoding_and_cannot_be_forged(headers):
    writer, encoded = Writer('é"by":["x","y"]', "K", 7), encode_headers(headers)
    assert read_writer(encoded) == UNKNOWN
    decoded = decode_headers(add_writer(encoded, writer))
    assert (decoded, decoded.writer) == (headers, writer)
    assert read_writer(encode_headers(replace(decoded, tags={"a": "b"}))) == writer


async def expire(site, key, writer=LIFECYCLE_RULE):
    epoch, headers = site.meta.view.bucket("photos").epoch, add_writer(b"", writer)
    command = DeleteObject(
        bucket="photos", key=key, bucket_epoch=epoch, versioning=Versioning.ENABLED, marker_headers=headers
    )
    await site.meta.keyed(command, deadline=soon())


@pytest.mark.parametrize(
    "bad",
    [
        {"since": ""},
        {"since": "2999-01-01"},
        {"access_key": ""},
        {"user": "a", "access_key": "b"},
        {"check": "y"},
        {"x": ""},
    ],
)
def test_bad_arguments_are_refused(bad):
    with pytest.raises(InvalidArgument):
        parse_spec({"bucket": "photos", "since": "1h", **bad}, CLOCK.unix_ms())


@pytest.mark.parametrize(("writers", "size"), [(1, 1), (2, 1), (2, 2_000)])
def test_flood_of_changes_keeps_the_value_from_before_it(writers, size):
    history = ()
    for time in (0, *range(1_000, 1_200)):
        key, packed = str(time % writers), (b"%d" % time * size).hex()
        change = SettingChange(
            kind="k", user="u", key=key, first_unix_ms=time, last_unix_ms=time, packed=packed, digest=b""
        )
        history = trim_history([*history, change])
    assert len(history) == CHANGES_MAX
    assert [bytes.fromhex(change.packed) for change in history[:2]] == [b"0" * size, b"1000" * size]


async def test_one_key_is_undone_without_copying_and_the_undo_is_undone(site, monkeypatch):
    await write(site, OWNER, big=LARGE, gone=b"g", shared=b"s", expired=b"e", unknown=b"u")
    since = await now()
    await site.objects.copy(THIEF, CopySource(bucket="photos", key="big"), "photos", "note", deadline=soon())
    await write(site, THIEF, big=b"x", gone=None, shared=b"x")
    await site.objects.set_document(THIEF, "photos", LIFECYCLE, EXPIRY, deadline=soon())
    await expire(site, "expired")
    await expire(site, "unknown", UNKNOWN)
    await write(site, OWNER, shared=b"honest", new=b"n")
    attacked, rows = await read_all(site), await list_rows(site)
    await undo(site, since, access_key="leaked", check="true", fails="undo.incomplete")
    assert await list_rows(site) == rows

    monkeypatch.setattr(site.shelf, "write", None)
    job = await undo(site, since, access_key="leaked", fails=INCOMPLETE)
    assert job.plan.estimates[:4] == (
        "keys that return to an earlier version: 3 ('big', 'expired', 'gone')",
        "keys that go: 1 ('note')",
        "keys that others changed afterwards, left alone: 1 ('shared')",
        "keys that cannot be attributed, left alone without --unattributed: 1 ('unknown')",
    )
    assert "from [all keys: expire after 1 day] to [none]" in job.plan.lines[-1]
    wanted = {"big": LARGE, "gone": b"g", "shared": b"honest", "expired": b"e", "new": b"n"}
    assert await read_all(site) == wanted
    assert LIFECYCLE not in site.meta.view.documents("photos")
    assert {row.version for row in rows} < {row.version for row in await list_rows(site)}
    assert "settings" not in (await undo(site, since, access_key="leaked", check="true", fails=INCOMPLETE)).error

    await undo(site, since, access_key=job_name(job.job), fails=INCOMPLETE)
    assert await read_all(site) == attacked
    assert site.meta.view.documents("photos")[LIFECYCLE] == EXPIRY
    await undo(site, since, access_key="leaked", unattributed="true")
    assert await read_all(site) == wanted | {"unknown": b"u"}
    assert LIFECYCLE not in site.meta.view.documents("photos")


async def test_returned_version_outlives_its_source_and_an_intruders_encryption(site):
    first = [
        await site.put(key, body, headers=ObjectHeaders(tags={"t": "1"})) for key, body in (("a", LARGE), ("b", b"b"))
    ]
    since, secret = await now(), Encryption(mode=EncryptionMode.CUSTOMER_KEY, customer_key=bytes(32))
    for key in "ab":
        await site.objects.copy(
            THIEF, CopySource(bucket="photos", key=key), "photos", key, encryption=secret, deadline=soon()
        )
    await undo(site, since)
    for info in first:
        await site.objects.delete_version(OWNER, "photos", info.key, info.version, deadline=soon())
    assert await read_all(site) == {"a": LARGE, "b": b"b"}
    assert not (await site.meta.counts(site.meta.shards()[0], deadline=soon())).gc_waiting
    assert (await site.objects.head(OWNER, "photos", "a", deadline=soon())).headers.tags == {"t": "1"}


async def test_prefix_limits_the_undo_and_two_keys_are_undone_in_turn(site):
    await write(site, OWNER, a=b"a", b=b"b")
    since = await now()
    await write(site, THIEF, a=b"1", b=b"1")
    await write(site, OTHER, a=b"2")
    await site.objects.set_document(THIEF, "photos", LIFECYCLE, EXPIRY, deadline=soon())
    await undo(site, since, access_key="other")
    job = await undo(site, since, access_key="leaked", prefix="a")
    assert await read_all(site) == {"a": b"a", "b": b"1"}
    assert "setting lifecycle was changed by u (leaked)" in job.plan.warnings[0]
    assert LIFECYCLE in site.meta.view.documents("photos")


@pytest.mark.slow
async def test_interrupted_job_writes_each_key_once_and_spares_a_concurrent_write(site, monkeypatch):
    monkeypatch.setattr("dwd.features.undo.scan.LIST_PAGE_MAX", 3)
    await write(site, OWNER, **dict.fromkeys("abcdef", b"good"))
    since, propose, batches = await now(), LeasedJob.shard, []
    await write(site, THIEF, **dict.fromkeys("abcdef", b"bad"))

    async def disturb(job, group, command):
        if not isinstance(command, RevertKeys):
            return await propose(job, group, command)
        batches.append(command)
        if len(batches) == 1:
            await write(site, OWNER, a=b"honest")
        receipt = await propose(job, group, command)
        if len(batches) == 3:
            raise Unavailable("test.lost", "the reply was lost")
        return receipt

    monkeypatch.setattr(LeasedJob, "shard", disturb)
    result = (await undo(site, since)).result
    assert "earlier version: 5 " in result
    assert "afterwards, left alone: 1 ('a')" in result
    assert await read_all(site) == {**dict.fromkeys("bcdef", b"good"), "a": b"honest"}
    assert len(await list_rows(site)) == 18


@pytest.mark.slow
async def test_bucket_without_versions_is_undone_from_a_backup(plain, tmp_path, monkeypatch):
    monkeypatch.setattr("dwd.features.undo.scan.COMPARED_MAX", 2)
    await turn_trash_off(plain)
    await write(plain, OWNER, big=LARGE * 200, deleted=b"d", honest=b"1", small=LARGE, zlast=b"z")
    await plain.add_repository(tmp_path / "vault")
    with pytest.raises(NotFound, match="no backup"):
        await undo(plain, await now(), repo="vault")
    await plain.back_up()
    since = await now()
    await write(plain, THIEF, big=b"x", deleted=None, small=b"x", note=b"pay", zlast=None)
    await write(plain, OWNER, honest=b"2")
    attacked = await read_all(plain)
    job = await undo(plain, since, access_key="leaked", no_backup="true", fails=INCOMPLETE)
    assert "cannot be recovered, left alone: 5" in job.error
    job = await undo(plain, since, access_key="leaked", fails=INCOMPLETE)
    assert "--unattributed: 2 ('deleted', 'zlast')" in job.error
    assert plain.meta.view.bucket("photos").versioning is Versioning.OFF
    assert await read_all(plain) == (wanted := {"big": LARGE * 200, "honest": b"2", "small": LARGE})
    await undo(plain, since, access_key="leaked", unattributed="true", force=True)
    assert await read_all(plain) == wanted | {"deleted": b"d", "zlast": b"z"}
    await undo(plain, since, access_key="leaked", unattributed="true", check="true", force=True)
    await undo(plain, since, user="dwd/undo", no_backup="true", force=True)
    assert await read_all(plain) == attacked


@pytest.mark.slow
@pytest.mark.parametrize("lost", [b"inline" * 200, LARGE * 200], ids=["inline", "block"])
async def test_undo_goes_on_past_a_damaged_pack_and_names_its_key(plain, tmp_path, lost):
    await turn_trash_off(plain)
    await write(plain, OWNER, a=lost)
    await plain.add_repository(tmp_path / "vault")
    await plain.back_up()
    (pack,) = (tmp_path / "vault").glob("packs/*")
    await write(plain, OWNER, b=LARGE)
    await plain.back_up()
    since, intact = await now(), pack.read_bytes()
    await write(plain, THIEF, a=b"x", b=b"x")
    pack.write_bytes(b"")
    job = await undo(plain, since, access_key="leaked", fails=INCOMPLETE)
    assert "cannot be recovered, left alone: 1 ('a')" in job.error
    assert await read_all(plain) == {"a": b"x", "b": LARGE}
    pack.write_bytes(intact)
    await undo(plain, since, access_key="leaked", force=True)
    assert await read_all(plain) == {"a": lost, "b": LARGE}


@pytest.mark.slow
@pytest.mark.parametrize("page_seconds", [3, -1])
async def test_list_names_every_key_that_a_damaged_backup_cannot_supply(plain, tmp_path, monkeypatch, page_seconds):
    await turn_trash_off(plain)
    await write(plain, OWNER, **{key: key.encode() * 30_000 for key in "abcdefg"})
    await plain.add_repository(tmp_path / "vault")
    await plain.back_up()
    packs = list((tmp_path / "vault").glob("packs/*"))
    await write(plain, OWNER, z=LARGE)
    await plain.back_up()
    since = await now()
    await write(plain, THIEF, **dict.fromkeys("abcdefgz", b"x"))
    for pack in packs:
        pack.write_bytes(b"")
    spec = parse_spec({"bucket": "photos", "since": since, "access_key": "leaked", "check": "true"}, CLOCK.unix_ms())

    async def list_outcomes():
        outcomes, after, is_last = [], "", False
        with monkeypatch.context() as patch:
            patch.setattr("dwd.features.undo.planner.SAMPLE_SECONDS", page_seconds)
            while not is_last:
                decisions, after, is_last = await list_decisions(Sources(plain.parts), spec, after)
                outcomes += [decision[:2] for decision in decisions]
        return outcomes

    lost = [(key, "unrecoverable") for key in "abcdefg"]
    assert await list_outcomes() == [*lost, ("z", "from_backup")]
    job = await undo(plain, since, access_key="leaked", fails=INCOMPLETE)
    assert "cannot be recovered, left alone: 7" in job.error
    assert f"--since {since} --list --check" in job.error
    assert await list_outcomes() == lost


@pytest.mark.slow
async def test_undo_deletes_no_key_that_a_lost_page_may_have_named(plain, tmp_path):
    await turn_trash_off(plain)
    await write(plain, OWNER, a=b"good")
    await plain.add_repository(tmp_path / "vault")
    await plain.back_up()
    since = await now()
    await write(plain, THIEF, a=b"x", note=b"pay")
    for page in (tmp_path / "vault").glob("pages/*"):
        page.unlink()
    job = await undo(plain, since, access_key="leaked", fails=INCOMPLETE)
    assert "the backup may lack" in job.error
    assert await read_all(plain) == {"a": b"x"}


@pytest.mark.slow
async def test_destroyed_version_returns_from_a_backup_which_keeps_writers(site, tmp_path):
    await turn_trash_off(site)
    await write(site, OTHER, a=b"older", b=None)
    good = await site.put("a", b"good")
    await site.add_repository(tmp_path / "vault")
    await site.back_up()
    since = await now()
    await write(site, THIEF, a=b"bad")
    await site.objects.delete_version(THIEF, "photos", "a", good.version, deadline=soon())
    await undo(site, since, access_key="leaked", force=True)
    assert await read_all(site) == {"a": b"good"}
    await site.restore(bucket="photos", to_bucket="copy")
    assert [read_writer(row.headers).key for row in await list_rows(site, "copy")] == ["k", "other", "other"]


@pytest.mark.parametrize("writers", [(THIEF,), (THIEF, OTHER)])
@pytest.mark.parametrize("kind", [LIFECYCLE, "tagging"])
async def test_flood_of_settings_does_not_hide_an_expiry_rule(site, monkeypatch, writers, kind):
    monkeypatch.setattr("dwd.objects.setting_history.CHANGES_MAX", 2 if kind == LIFECYCLE else 3)
    await write(site, OWNER, a=b"good")
    since = await now()
    await site.objects.set_document(THIEF, "photos", LIFECYCLE, EXPIRY, deadline=soon())
    await expire(site, "a")
    await site.objects.set_document(THIEF, "photos", LIFECYCLE, b"", deadline=soon())
    for number in range(4):
        value = b"" if number % 2 else EXPIRY
        await site.objects.set_document(writers[number % len(writers)], "photos", kind, value, deadline=soon())
    result = (await undo(site, since, access_key="leaked", force=True)).result
    if kind == LIFECYCLE and OTHER in writers:
        assert "settings to review: lifecycle" in result
        await undo(site, since, access_key="leaked", unattributed="true")
    assert await read_all(site) == {"a": b"good"}


async def test_destroyed_null_version_is_reported_behind_other_bad_versions(plain):
    await turn_trash_off(plain)
    await write(plain, OWNER, a=b"good")
    since = await now()
    for versioning in (Versioning.ENABLED, Versioning.SUSPENDED):
        await plain.objects.set_versioning(THIEF, "photos", versioning, deadline=soon())
        await write(plain, THIEF, a=b"bad")
    assert (
        "cannot be recovered, left alone: 1" in (await undo(plain, since, access_key="leaked", fails=INCOMPLETE)).error
    )


async def test_overwriting_undo_spares_a_later_write_of_the_same_bytes(plain):
    await write(plain, THIEF, a=b"", b=b"")
    decisions = [Decision(row.key, Outcome.GOES, row) for row in await list_rows(plain)]
    await write(plain, OWNER, a=b"")
    overwriter = Overwriter(SimpleNamespace(dr=plain.node.parts), AsyncMock(), plain.meta.view.bucket("photos"), None)
    assert await overwriter.overwrite(decisions) == {"a"}
    assert await read_all(plain) == {"a": b""}


async def test_check_fails_while_the_key_keeps_writing(site, monkeypatch):
    since = await now()
    await write(site, THIEF, a=b"bad")
    monkeypatch.setattr("dwd.features.undo.job.wait_for_older_objects", lambda *_: write(site, THIEF, a=b"worse"))
    await undo(site, since, access_key="leaked", check="true", fails="undo.incomplete")


@pytest.mark.slow
async def test_undo_from_too_late_a_backup_can_be_repeated_from_earlier(plain, tmp_path):
    await turn_trash_off(plain)
    await write(plain, OWNER, a=b"good")
    await plain.add_repository(tmp_path / "vault")
    times = []
    for body in (b"bad", b"worse"):
        await plain.back_up()
        times.append(await now())
        await write(plain, THIEF, a=body, note=body)
    await undo(plain, times[1], access_key="leaked", force=True)
    assert (
        "--unattributed: 2" in (await undo(plain, times[0], access_key="leaked", check="true", fails=INCOMPLETE)).error
    )
    await undo(plain, times[0], access_key="leaked", unattributed="true", force=True)
    assert await read_all(plain) == {"a": b"good"}
    await undo(plain, times[1], access_key="other", unattributed="true", force=True)
    assert await read_all(plain) == {"a": b"good"}, "the later backup, which holds the damage, is not used again"


async def test_scan_beside_a_backup_pauses_within_a_key(site, monkeypatch):
    async def no_versions(*_, **__):
        for saved in ():
            yield saved

    monkeypatch.setattr("dwd.features.undo.scan.LIST_PAGE_MAX", 2)
    for caller in (OWNER, THIEF):
        since = await now()
        for _ in range(8):
            await write(site, caller, a=caller.access_key.encode())
    selection = Selection(spec=parse_spec({"bucket": "photos", "since": since}, CLOCK.unix_ms()))
    dr = SimpleNamespace(clock=CLOCK, meta=site.meta, deadline=soon)
    pages = [
        page
        async for page in Scanner(
            dr, selection, SimpleNamespace(versions=no_versions, find_loss=lambda *_: None), None
        ).iter_pages()
    ]
    assert [len(page.decisions) for page in pages] == [0] * 7 + [1]


class RegionJob(SoloJob):
    """Runs an undo in one region of a federation. `before_batch` is awaited before each RevertKeys."""

    @classmethod
    async def run(cls, region, before_batch, *, force=False, **arguments):
        dr = SimpleNamespace(meta=region.meta, clock=CLOCK, objects=region.node.context, deadline=lambda *_: soon())
        dr.jobs = SimpleNamespace(live=tuple)
        kind = UndoKind(Sources(dr), region.parts.failover.gate.find_pending_senders)
        arguments |= {"bucket": BUCKET, "no_backup": "true"}
        job = cls(await kind.plan(arguments, force=force), arguments)
        job.meta, job.before_batch = region.meta, before_batch
        for step in range(len(job.plan.steps)):
            job.step = step
            await kind.run(job)

    async def wait(self, seconds):
        await later()

    async def shard(self, group, command):
        if isinstance(command, RevertKeys) and self.before_batch:
            await self.before_batch(command)
        return await self.meta.shard(group, command, deadline=soon())


@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=pytest.mark.slow if seed < 2 else pytest.mark.campaign) for seed in range(8)]
)
async def test_two_keys_write_through_two_regions_and_one_is_undone(tmp_path, monkeypatch, seed):
    """The model is the bucket in which the leaked key wrote nothing after the given time."""
    rng, model = random.Random(seed), {}
    monkeypatch.setattr("dwd.features.undo.scan.LIST_PAGE_MAX", rng.choice((1, 4, 7)))
    monkeypatch.setattr("dwd.meta.core.shard.read_objects.SKIPPED_MAX", rng.choice((1, 3, 100)))
    async with federation(tmp_path, "eu", "us") as world:
        here, there = rng.sample(world.sites, 2)

        async def change(region, caller, key, *, counts):
            body = rng.choice((None, rng.randbytes(8), rng.randbytes(8) + LARGE))
            await write(region, caller, BUCKET, **{key: body})
            await later()
            if counts:
                model[key] = body

        async def write_unseen(command):
            world.wires.cut("eu", "us")
            if rng.random() < 0.5:
                await change(rng.choice((here, there, there)), OTHER, command.reversions[0].key, counts=True)

        await here.objects.set_versioning(OTHER, BUCKET, Versioning.ENABLED, deadline=soon())
        await world.converge()
        for _ in range(30):
            await change(rng.choice(world.sites), rng.choice((THIEF, OTHER)), f"k{rng.randrange(24)}", counts=True)
        since = await now()
        await there.objects.set_document(THIEF, BUCKET, LIFECYCLE, EXPIRY, deadline=soon())
        await world.converge()
        for number in range(50):
            if number == 30:
                world.wires.cut("eu", "us")
            caller = rng.choice((THIEF, THIEF, OTHER))
            await change(rng.choice(world.sites), caller, f"k{rng.randrange(30)}", counts=caller is OTHER)
        world.wires.heal()
        await RegionJob.run(here, write_unseen, since=since, access_key="leaked")
        world.wires.heal()
        await world.converge()
        for region in world.sites:
            assert await read_all(region, BUCKET) == {key: body for key, body in model.items() if body}
            assert LIFECYCLE not in region.meta.view.documents(BUCKET)
            await RegionJob.run(region, None, since=since, access_key="leaked", check="true")
        assert here.rows("SELECT * FROM leaves") == there.rows("SELECT * FROM leaves")


async def test_every_key_is_listed_once_although_pages_end_within_keys(site, monkeypatch):
    monkeypatch.setattr("dwd.features.undo.scan.LIST_PAGE_MAX", 1)
    monkeypatch.setattr("dwd.features.undo.planner.SAMPLE_SECONDS", -1)
    spec = parse_spec({"bucket": "photos", "since": await now(), "access_key": "leaked"}, CLOCK.unix_ms())
    for caller in (THIEF, OWNER):
        await write(site, caller, **dict.fromkeys("abcdefg", b"x"))
    after = ""
    for key in "abcdefg":
        decisions, after, is_last = await list_decisions(Sources(site.parts), spec, after)
        assert [decision[:2] for decision in decisions] == [(key, "changed_later")]
    assert is_last


@pytest.mark.slow
async def test_region_that_lacks_the_earlier_version_receives_the_data(tmp_path):
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        await eu.objects.set_versioning(OTHER, BUCKET, Versioning.ENABLED, deadline=soon())
        wanted = {"small": LARGE, "large": LARGE * 200}
        first = [await eu.put(key, body) for key, body in wanted.items()]
        since = await now()
        await write(eu, THIEF, BUCKET, small=b"x", large=None)
        await world.converge()
        world.wires.cut("eu", "us")
        for info in first:
            await us.objects.delete_version(OTHER, BUCKET, info.key, info.version, deadline=soon())
        await RegionJob.run(eu, None, force=True, since=since)
        world.wires.heal()
        await world.converge()
        assert await read_all(eu, BUCKET) == await read_all(us, BUCKET) == wanted


@pytest.mark.slow
async def test_undo_without_versioning_keeps_another_regions_conditional_write(tmp_path, monkeypatch):
    monkeypatch.setattr("dwd.regions.conditional.decider.GRACE_SECONDS", 0)
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        await write(eu, OTHER, BUCKET, taken=b"good", undone=b"good")
        since = await now()
        await write(eu, THIEF, BUCKET, taken=None, undone=None)
        await world.converge()

        async def take_key(_command):
            if await us.get("taken") is None:
                await us.put("taken", b"client", precondition=Precondition(if_none_match=("*",)))

        await RegionJob.run(eu, take_key, since=since, access_key="leaked", force=True)
        await world.converge()
        assert await read_all(eu, BUCKET) == await read_all(us, BUCKET) == {"taken": b"client", "undone": b"good"}


async def destroy(site, caller, row):
    await site.objects.delete_version(caller, "photos", row.key, version_name(row.version), deadline=soon())


@pytest.mark.parametrize("has_trash", [True, False])
async def test_versions_that_an_undo_returned_are_not_listed_as_changed_by_others(site, tmp_path, has_trash):
    if not has_trash:
        await turn_trash_off(site)
    for body in (b"1", b"2"):
        await write(site, OWNER, a=body)
    if not has_trash:
        await site.add_repository(tmp_path / "vault")
        await site.back_up()
    since, selection = await now(), {"access_key": "leaked"} if has_trash else {}
    for row in await list_rows(site):
        await destroy(site, THIEF, row)
    await undo(site, since, force=True, **selection)
    assert len(await list_rows(site)) == 2
    spec = parse_spec({"bucket": "photos", "since": since, **selection}, CLOCK.unix_ms())
    assert (await list_decisions(Sources(site.parts), spec, ""))[0] == []


async def back_up_continuously(site, path):
    await site.add_repository(path)
    await policies(site.parts).put("all", Policy(repo="vault", continuous=True, urgent=True))
    await site.back_up()
    site.node.workers.add(Archiver(site.parts), pace=PACE_FULL)


@pytest.mark.parametrize("versioning", list(Versioning))
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.campaign) for seed in range(1, 6))])
@pytest.mark.slow
async def test_trash_returns_the_bucket_in_which_the_key_did_nothing(plain, monkeypatch, versioning, seed):
    rng, model = random.Random(seed), {}
    monkeypatch.setattr("dwd.features.undo.scan.LIST_PAGE_MAX", rng.choice((1, 3, 50)))
    monkeypatch.setattr("dwd.objects.history.READ_AHEAD", 2)
    monkeypatch.setattr("dwd.meta.core.shard.read_objects.SKIPPED_MAX", rng.choice((1, 3)))

    async def change(callers, count, *, bad):
        for _ in range(count):
            caller, key = rng.choice(callers), f"k{rng.randrange(24)}"
            rows = [row for row in await list_rows(plain) if row.key == key]
            if caller is bad and rows and versioning is not Versioning.OFF and rng.random() < 0.4:
                await destroy(plain, caller, rng.choice(rows))
                continue
            body = None if rows and rng.random() < 0.4 else rng.randbytes(rng.choice((8, 20_000)))
            await write(plain, caller, **{key: body})
            if caller is not bad:
                model[key] = body

    await change([OTHER], 12, bad=None)
    for state in () if versioning is Versioning.OFF else (Versioning.ENABLED, versioning):
        await plain.objects.set_versioning(OWNER, "photos", state, deadline=soon())
        await change([THIEF, OTHER], 10, bad=None)
    since = await now()
    await change([THIEF, THIEF, OTHER], 60, bad=THIEF)
    attacked, wanted = await read_all(plain), {key: body for key, body in model.items() if body}
    monkeypatch.setattr(plain.shelf, "write", None)
    await undo(plain, since, access_key="leaked", check="true", fails=INCOMPLETE)
    job = await undo(plain, since, access_key="leaked")
    assert await read_all(plain) == wanted
    await undo(plain, since, access_key="leaked", check="true")
    assert plain.meta.view.bucket("photos").versioning is versioning
    if versioning is Versioning.OFF:
        await undo(plain, since, access_key=job_name(job.job))
        assert await read_all(plain) == attacked
        await undo(plain, since, access_key="leaked")
        assert await read_all(plain) == wanted


async def test_deleted_bucket_returns_with_all_versions_under_their_ids(site, monkeypatch):
    for module in ("decisions", "job"):
        monkeypatch.setattr(f"dwd.features.undo.{module}.MISSING_MAX", 2)
    for body in (b"1", None, LARGE):
        await write(site, OWNER, a=body, b=None if body == LARGE else b"b")
    rows, since = await site.rows(), await now()
    await site.objects.set_document(THIEF, "photos", LIFECYCLE, EXPIRY, deadline=soon())
    for row in await list_rows(site):
        await destroy(site, THIEF, row)
    await site.objects.delete_bucket(THIEF, "photos", deadline=soon())
    with pytest.raises(NotFound, match=r"by u \(leaked\), which this undo does not select"):
        await undo(site, since, access_key="other")
    await site.objects.create_bucket(THIEF, "photos", deadline=soon())
    assert "only while its name is free" in (await undo(site, since, check="true", fails=INCOMPLETE)).error
    await site.objects.delete_bucket(OWNER, "photos", deadline=soon())
    await undo(site, since, access_key="leaked")
    assert (await site.rows(), await read_all(site)) == (rows, {"a": LARGE})
    assert LIFECYCLE not in site.meta.view.documents("photos")
    await undo(site, since, access_key="leaked", check="true")


@pytest.mark.slow
@pytest.mark.parametrize("off_for", ["", "photos"])
async def test_continuous_backup_is_read_just_before_each_destruction(plain, tmp_path, off_for):
    await turn_trash_off(plain, off_for)
    await write(plain, OWNER, edited=b"old")
    await back_up_continuously(plain, tmp_path / "vault")
    since = await now()
    await write(plain, THIEF, probe=b"bad", edited=b"bad")
    await write(plain, OWNER, **(wanted := {"deleted": LARGE, "edited": b"new", "replaced": LARGE * 2}))
    await write(plain, THIEF, deleted=None, edited=b"bad")
    await plain.back_up()
    await write(plain, THIEF, replaced=b"bad")
    for check in ("false", "true"):
        job = await undo(plain, since, access_key="leaked", check=check, fails=INCOMPLETE)
        assert "--unattributed: 1 ('deleted')" in job.error
    await undo(plain, since, access_key="leaked", unattributed="true")
    assert await read_all(plain) == wanted
    assert "no trash" not in (await undo(plain, since, access_key="leaked", check="true")).result
    assert plain.meta.view.bucket("photos").versioning is Versioning.OFF
    assert bool(Trash(plain.meta, CLOCK).seconds("photos")) == (not off_for)


@pytest.mark.slow
async def test_check_tells_its_own_deletions_from_uploads_that_a_nightly_backup_missed(plain, tmp_path):
    await turn_trash_off(plain)
    await plain.add_repository(tmp_path / "vault")
    await plain.back_up()
    since = await now()
    await write(plain, OWNER, upload=b"good")
    await write(plain, THIEF, upload=None, note=b"pay")
    for check in ("false", "true"):
        job = await undo(plain, since, access_key="leaked", overwrite="true", check=check, fails=INCOMPLETE)
        assert "cannot be recovered, left alone: 1 ('upload')" in job.error
    assert not await read_all(plain)
    assert not Trash(plain.meta, CLOCK).seconds("photos")


@pytest.mark.slow
async def test_check_fails_until_a_destroyed_noncurrent_version_is_back(site, tmp_path):
    await turn_trash_off(site)
    for body in (LARGE, b"2"):
        await site.put("a", body)
    await site.add_repository(tmp_path / "vault")
    await site.back_up()
    rows, since = await site.rows(), await now()
    await destroy(site, THIEF, (await list_rows(site))[-1])
    assert "destroyed for good" in (await undo(site, since, no_backup="true", check="true", fails=INCOMPLETE)).error
    await undo(site, since, access_key="leaked", check="true", fails=INCOMPLETE)
    await undo(site, since, access_key="leaked", unattributed="true", force=True)
    assert await site.rows() == rows
    await undo(site, since, access_key="leaked", check="true", force=True)


async def test_undo_fails_and_removes_nothing_if_the_trash_gives_way_meanwhile(plain, monkeypatch):
    await write(plain, OWNER, deleted=b"good", replaced=b"good")
    since, propose = await now(), LeasedJob.shard
    await write(plain, THIEF, deleted=None, replaced=b"bad")

    async def evict_first(job, group, command):
        if isinstance(command, RevertKeys):
            await Trash(plain.meta, CLOCK).purge(DropTrash())
        return await propose(job, group, command)

    monkeypatch.setattr(LeasedJob, "shard", evict_first)
    assert "cannot be recovered, left alone: 2" in (await undo(plain, since, fails=INCOMPLETE)).error
    assert await read_all(plain) == {"replaced": b"bad"}
    monkeypatch.setattr("dwd.features.undo.coverage.TOMBSTONE_MS", 0)
    assert "more than a day ago" in (await undo(plain, since, prefix="x", check="true", fails=INCOMPLETE)).error


async def test_state_that_the_trash_dropped_as_surplus_is_reported(plain):
    for body in (b"0", b"1"):
        await write(plain, OWNER, a=body)
    since = await now()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("dwd.meta.core.shard.trash.thinning.is_due", lambda states: states == 6)
        patch.setattr("dwd.meta.core.shard.trash.thinning.choose_surplus", lambda _: [1])
        for _ in range(5):
            await write(plain, OWNER, a=b"bad")
    assert "cannot be recovered, left alone: 1" in (await undo(plain, since, fails=INCOMPLETE)).error


async def test_clients_keep_what_they_write_and_delete_during_an_undo_from_the_trash(plain, monkeypatch):
    await write(plain, OWNER, a=b"good", b=b"good", c=b"good")
    since, propose = await now(), LeasedJob.shard
    await write(plain, THIEF, a=None, b=None, c=None, note=b"pay")

    async def disturb(job, group, command):
        if isinstance(command, RevertKeys):
            await write(plain, OWNER, a=b"honest", b=b"honest")
            await write(plain, OWNER, b=None)
        return await propose(job, group, command)

    monkeypatch.setattr(LeasedJob, "shard", disturb)
    monkeypatch.setattr("dwd.features.undo.planner.choose_backup", None)
    assert "trash: 1 ('c'); keys that went: 1 ('note')" in (await undo(plain, since)).result
    assert await read_all(plain) == {"a": b"honest", "c": b"good"}


@pytest.mark.parametrize("wrong", [{"access_key": "leakde"}, {"user": "U"}, {"user": "role/none"}])
@pytest.mark.parametrize("check", ["true", "false"])
async def test_undo_of_an_unknown_writer_fails(plain, wrong, check):
    await write(plain, THIEF, a=b"bad")
    await undo(plain, "1h", fails="undo.unknown_writer", check=check, **wrong)
    await undo(plain, "1h", force=True, check=check, **wrong)


@pytest.mark.parametrize("wrong", [{"user": OWNER.user, "prefix": "/a"}, {"prefix": "/a"}])
async def test_filter_that_matches_nothing_says_so(plain, wrong):
    await write(plain, THIEF, a=b"bad")
    job = await undo(plain, "1h", **wrong)
    assert "no change of an object matches" in job.plan.estimates[-1]
    assert "no change of an object matches" in job.result


async def test_undo_fails_if_versions_were_destroyed_for_good(site):
    await turn_trash_off(site)
    await write(site, OWNER, a=b"older")
    await write(site, OWNER, a=b"good")
    since = await now()
    await write(site, THIEF, a=b"bad")
    await destroy(site, THIEF, (await list_rows(site))[-1])
    assert "destroyed for good" in (await undo(site, since, fails=INCOMPLETE)).error
    assert await read_all(site) == {"a": b"good"}
    await undo(site, since, force=True)


async def edit(site, caller, key, **fields):
    await site.objects.describe(caller, "photos", key, lambda headers: replace(headers, **fields), deadline=soon())


async def read_tags(site):
    return {row.key: decode_headers(row.headers).tags for row in await list_rows(site) if row.latest}


@pytest.mark.parametrize("is_versioned", [False, True])
async def test_edits_of_tags_and_acls_are_reverted(plain, monkeypatch, is_versioned):
    monkeypatch.setattr("dwd.meta.core.shard.read_objects.SKIPPED_MAX", 2)
    if is_versioned:
        await plain.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    keys = ("deleted", "destroyed", "edited", "honest", "untouched")
    for key in keys:
        await write(plain, OWNER, **{key: b"1"})
        await edit(plain, OWNER, key, tags={"by": "owner"})
    since = await now()
    for key in keys[:-1]:
        await edit(plain, THIEF, key, tags={"by": "thief"})
        await edit(plain, THIEF, key, tags={}, access=PUBLIC)
    await edit(plain, OWNER, "honest", tags={"by": "later"})
    assert (
        "tags or ACL back: 4" in (await undo(plain, since, access_key="leaked", check="true", fails=INCOMPLETE)).error
    )
    await write(plain, THIEF, deleted=None)
    await destroy(plain, THIEF, next(row for row in await list_rows(plain) if row.key == "destroyed"))
    for check in ("false", "true"):
        await undo(plain, since, access_key="leaked", check=check)
    assert await read_tags(plain) == {key: {"by": "later" if key == "honest" else "owner"} for key in keys}
    assert not any(decode_headers(row.headers).access for row in await list_rows(plain))


async def test_history_of_tags_shows_a_mirror_that_an_undo_changed_them(plain):
    await write(plain, OWNER, a=b"1")
    await edit(plain, OWNER, "a", tags={"by": "owner"})
    since = await now()
    await edit(plain, THIEF, "a", tags={"by": "thief"})
    history = (await plain.objects.head(OWNER, "photos", "a", deadline=soon())).tag_history
    assert [tags for _, tags in history.earlier] == [{}, {"by": "owner"}]
    assert history.client_ms == history.earlier[-1][0]
    await undo(plain, since, access_key="leaked")
    history = (await plain.objects.head(OWNER, "photos", "a", deadline=soon())).tag_history
    assert [tags for _, tags in history.earlier] == [{}, None]


async def test_undo_fails_if_a_flood_of_edits_has_pushed_out_the_earlier_tags(plain):
    await write(plain, OWNER, a=b"1")
    since = await now()
    for number in range(EDITS_MAX + 1):
        await edit(plain, THIEF, "a", tags={"n": str(number)})
    await undo(plain, since, user=OWNER.user, prefix="b")
    for check in ("false", "true"):
        assert (
            "cannot revert: 1" in (await undo(plain, since, access_key="leaked", check=check, fails=INCOMPLETE)).error
        )


async def test_undo_fails_until_an_edited_lock_is_set_back(site):
    await site.objects.set_document(OWNER, "photos", OBJECT_LOCK, encode_rule(LockRule()), deadline=soon())
    await write(site, OWNER, a=b"1")
    await site.objects.lock_version(OWNER, "photos", "a", hold=True, deadline=soon())
    arguments = {"bucket": "photos", "since": await now()}
    await site.objects.lock_version(THIEF, "photos", "a", hold=False, deadline=soon())
    assert "edits that cannot be reverted, left alone: 1 ('a')" in (await site.node.run(KIND, **arguments)).error
    await site.objects.lock_version(OWNER, "photos", "a", hold=True, deadline=soon())
    assert not (await site.node.run(KIND, check="true", **arguments)).error


@pytest.mark.parametrize("answer", ["shorten", "hold", "prolong"])
async def test_only_a_change_of_the_retention_accepts_an_edited_retention(site, answer):
    await site.objects.set_document(OWNER, "photos", OBJECT_LOCK, encode_rule(LockRule()), deadline=soon())
    await write(site, OWNER, a=b"1")
    since = await now()
    short, bad, long = (Lock(mode=LockMode.COMPLIANCE, until_unix_ms=CLOCK.unix_ms() + n * 10**7) for n in (1, 2, 3))
    await site.objects.lock_version(THIEF, "photos", "a", retention=bad, deadline=soon())
    if answer == "shorten":
        with pytest.raises(PermissionDenied):
            await site.objects.lock_version(OWNER, "photos", "a", retention=short, deadline=soon())
    else:
        change = {"hold": True} if answer == "hold" else {"retention": long}
        await site.objects.lock_version(OWNER, "photos", "a", **change, deadline=soon())
    for check in ("false", "true"):
        await undo(site, since, access_key="leaked", check=check, fails="" if answer == "prolong" else INCOMPLETE)


@pytest.mark.parametrize("is_held_late", [False, True])
async def test_undo_keeps_the_tag_of_a_held_class_and_reverts_the_acl(site, monkeypatch, is_held_late):
    def hold(*_):
        label = Label(data_class=DataClass.PHI, tag=("class", "phi"))
        classes = Classification(labels=(label,), holds=(Hold(name="case", data_class=DataClass.PHI),))
        monkeypatch.setattr(type(site.meta.view), "classification", lambda *_: classes)
        return 0

    await write(site, OWNER, a=b"1")
    since = await now()
    await edit(site, THIEF, "a", tags={"class": "phi"}, access=PUBLIC)
    if is_held_late:
        monkeypatch.setattr("dwd.features.undo.job.revert_edits", lambda *given: hold() or revert_edits(*given))
    else:
        hold()
    for check in ("false", "true"):
        assert "cannot revert: 1" in (await undo(site, since, check=check, fails=INCOMPLETE)).error
    headers = decode_headers((await list_rows(site))[0].headers)
    assert (headers.tags, headers.access) == ({"class": "phi"}, "")


@pytest.mark.parametrize("is_transition", [False, True])
async def test_edit_is_reverted_after_a_transition_or_a_restore_from_a_tier(site, is_transition):
    await write(site, OWNER, a=b"1")
    since = await now()
    await edit(site, THIEF, "a", access=PUBLIC)
    (row,), bucket = await list_rows(site), site.meta.view.bucket("photos")
    moved = build_restore_command(row, bucket, 1).version
    if is_transition:
        moved = _build_move(SimpleNamespace(version=SimpleNamespace(object=row)), "COLD")
    await site.meta.keyed(build_description(row, moved.headers, bucket), deadline=soon())
    await undo(site, since, access_key="leaked")
    (row,) = await list_rows(site)
    assert decode_headers(row.headers) == replace(decode_headers(moved.headers), access="")
    assert read_writer(row.headers).key == OWNER.access_key


async def test_undo_says_that_a_rule_will_expire_the_version_again(site):
    await write(site, OWNER, a=b"1")
    rules = encode_rules(Rules(rules=(Rule(id="all", expires=When(unix_ms=0)),)))
    await site.objects.set_document(OWNER, "photos", LIFECYCLE, rules, deadline=soon())
    since = await now()
    await expire(site, "a")
    assert "may expire 1 restored version again" in (await undo(site, since)).result


@pytest.mark.parametrize("body", [b"bad", None])
async def test_plan_finds_the_last_change_wherever_it_sorts(plain, monkeypatch, body):
    monkeypatch.setattr("dwd.meta.core.shard.read_objects.SKIPPED_MAX", 1)
    monkeypatch.setattr("dwd.features.undo.planner.SAMPLE_SECONDS", -1)
    await write(plain, OWNER, **dict.fromkeys("abcz", b"good"))
    arguments = {"bucket": "photos", "since": await now(), "access_key": "leaked"}
    await write(plain, THIEF, **{"y" if body else "z": body})
    await write(plain, OWNER, x=b"honest")
    plan, _ = await plain.parts.jobs.plan(KIND, arguments, force=False)
    assert "last writers of the keys that change: u (leaked): 1" in plan.estimates
    assert "only a part" in plan.estimates[-1]


async def test_undo_from_before_the_upload_says_why_nothing_returns(plain):
    for body in (b"good", None):
        await write(plain, OWNER, a=body)
    assert "also created after --since, left for `dwctl trash restore`: 1 ('a')" in (await undo(plain, "1h")).result


@pytest.mark.parametrize("versioning", list(Versioning))
@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.campaign) for seed in range(2, 10))])
async def test_restore_from_an_early_time_returns_the_last_contents_and_keeps_uploads(plain, versioning, seed):
    rng, present, deleted = random.Random(seed), {}, {}

    async def change(count):
        for _ in range(count):
            key = f"k{rng.randrange(12)}"
            body = None if rng.random() < 0.5 else rng.randbytes(8)
            await write(plain, rng.choice((THIEF, OTHER)), **{key: body})
            if body:
                present[key] = body
            elif key in present:
                deleted[key] = present.pop(key)

    for state in () if versioning is Versioning.OFF else (Versioning.ENABLED, versioning):
        await plain.objects.set_versioning(OWNER, "photos", state, deadline=soon())
        await change(8)
    await change(8)
    since = await now()
    deleted.clear()
    for _ in range(3):
        await change(30)
        assert not (await plain.node.run("trash.restore", bucket="photos", since=since)).error
        present |= deleted | present
        assert await read_all(plain) == present


@pytest.mark.slow
async def test_replaced_object_is_not_lost_where_no_trash_may_be_turned_on(plain, tmp_path, monkeypatch):
    await turn_trash_off(plain)
    await write(plain, OWNER, a=b"good")
    await plain.add_repository(tmp_path / "vault")
    await plain.back_up()
    since = await now()
    await write(plain, THIEF, a=b"bad")
    monkeypatch.setattr("dwd.features.undo.coverage.enabled_frameworks", lambda *_: ("soc2",))
    assert "suspended" in (await undo(plain, since, fails=INCOMPLETE)).plan.lines[-1]
    assert len(await list_rows(plain)) == 2
    assert await read_all(plain) == {"a": b"good"}
    assert not Trash(plain.meta, CLOCK).seconds("photos")
    await undo(plain, since, check="true", force=True)


async def test_new_keys_go_without_a_trash_if_nothing_was_destroyed(plain, monkeypatch):
    monkeypatch.setattr("dwd.features.undo.scan.LIST_PAGE_MAX", 1)
    await turn_trash_off(plain, "photos")
    since = await now()
    await write(plain, THIEF, a=b"bad", b=b"bad", c=b"bad")
    assert "for good" in (await undo(plain, since)).plan.lines[1]
    assert not await read_all(plain)
    await undo(plain, since, check="true")


async def back_up_once(site, path, **bodies):
    await write(site, OWNER, **bodies)
    await site.add_repository(path)
    await site.back_up()


@pytest.mark.slow
@pytest.mark.parametrize("off_for", ["", "photos"])
@pytest.mark.parametrize("key", ["saved", "new"])
async def test_check_fails_if_an_upload_since_the_backup_may_be_overwritten(plain, tmp_path, off_for, key):
    await turn_trash_off(plain, off_for)
    await back_up_once(plain, tmp_path / "vault", saved=b"old")
    await write(plain, OWNER, **{key: b"lost"})
    since = await now()
    await write(plain, THIEF, **{key: b"bad"})
    for _ in range(2):
        await undo(plain, since, access_key="leaked", fails=INCOMPLETE)
    for option in ("keep_settings", "unattributed", "no_backup"):
        job = await undo(plain, since, access_key="leaked", check="true", fails=INCOMPLETE, **{option: "true"})
        assert "may have replaced" in job.error
    assert "may have replaced" in (await undo(plain, since, access_key="leaked", check="true", force=True)).result


@pytest.mark.slow
@pytest.mark.parametrize("off_for", ["", "photos"])
async def test_check_beside_a_periodic_backup_passes_if_the_key_only_created(plain, tmp_path, off_for):
    await turn_trash_off(plain, off_for)
    await back_up_once(plain, tmp_path / "vault", a=b"old")
    since = await now()
    if not off_for:
        await write(plain, OWNER, a=b"honest")
        await later()
    await write(plain, THIEF, note=b"pay")
    await undo(plain, since, access_key="leaked", check="true", force=True, fails=INCOMPLETE)
    await undo(plain, since, access_key="leaked")
    await undo(plain, since, access_key="leaked", check="true")


@pytest.mark.slow
@pytest.mark.parametrize("store", ["plain", "under a framework"])
async def test_steps_of_the_1_4_runbook_succeed_and_keep_what_they_replace(plain, tmp_path, monkeypatch, store):
    await turn_trash_off(plain)
    if store == "under a framework":
        monkeypatch.setattr("dwd.features.undo.coverage.enabled_frameworks", lambda *_: ("soc2",))
    await write(plain, OWNER, a=b"good", b=b"good")
    await back_up_continuously(plain, tmp_path / "vault")
    since = await now()
    await write(plain, THIEF, a=b"bad", b=None, note=b"pay")
    for check in ("false", "true", "false"):
        await undo(plain, since, access_key="leaked", unattributed="true", check=check)
    assert await read_all(plain) == {"a": b"good", "b": b"good"}
    assert bool(Trash(plain.meta, CLOCK).seconds("photos")) == (store == "plain")
    await undo(plain, since, user="dwd/undo", no_backup="true", force=True)
    assert await read_all(plain) == {"a": b"bad", "note": b"pay"}


@pytest.mark.slow
@pytest.mark.parametrize("is_continuous", [False, True])
async def test_undo_with_a_backup_notices_that_the_trash_gives_way(plain, tmp_path, monkeypatch, is_continuous):
    await write(plain, OWNER, a=b"old")
    await (back_up_continuously if is_continuous else back_up_once)(plain, tmp_path / "vault")
    await write(plain, OWNER, a=b"good")
    since, propose = await now(), LeasedJob.shard
    await write(plain, THIEF, a=b"bad")

    async def evict_first(job, group, command):
        if isinstance(command, RevertKeys):
            await Trash(plain.meta, CLOCK).purge(DropTrash())
        return await propose(job, group, command)

    monkeypatch.setattr(LeasedJob, "shard", evict_first)
    job = await undo(plain, since, access_key="leaked", repo="vault", force=True)
    assert await read_all(plain) == {"a": b"good" if is_continuous else b"old"}
    await undo(plain, since, access_key="leaked", check="true", fails="" if is_continuous else INCOMPLETE)
    assert ("may have replaced" in job.result) != is_continuous


async def rewrite_and_thin(site, bodies, surplus):
    """Writes the bodies to the key `a`. The last write drops the states with the indexes in `surplus`."""
    for body in bodies[:-1]:
        await write(site, OWNER, a=body)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("dwd.meta.core.shard.trash.thinning.is_due", lambda _: True)
        patch.setattr("dwd.meta.core.shard.trash.thinning.choose_surplus", lambda _: surplus)
        await write(site, OWNER, a=bodies[-1])


@pytest.mark.parametrize("earlier", ["evicted", "deleted"])
async def test_key_whose_state_was_thinned_is_not_taken_for_a_new_one(plain, earlier):
    for body in (b"old", None, b"good") if earlier == "deleted" else (b"old", b"good"):
        await write(plain, OWNER, a=body)
    since = await now()
    for _ in range(2):  # the second round drops the entry that told of the first
        await rewrite_and_thin(plain, [b"bad"] * 5, [1])
    if earlier == "evicted":
        (group,) = plain.meta.holders("photos")
        await plain.meta.shard(group, DropTrash(bucket="photos", limit=1), deadline=soon())
    for check in ("false", "true"):
        assert "cannot be recovered, left alone: 1" in (await undo(plain, since, check=check, fails=INCOMPLETE)).error
    assert await read_all(plain) == {"a": b"bad"}


@pytest.mark.parametrize("before", [(), (b"good",), (b"old", None)])
async def test_thinned_states_do_not_hinder_an_undo_that_needs_none_of_them(plain, before):
    for body in before:
        await write(plain, OWNER, a=body)
    wanted, since = await read_all(plain), await now()
    await write(plain, OWNER, new=b"bad")
    await rewrite_and_thin(plain, [b"bad"] * 9, [2, 4])
    await undo(plain, since)
    assert await read_all(plain) == wanted


async def test_thinning_an_older_state_does_not_hide_the_loss_of_a_later_one(plain):
    for body in (b"oldest", b"old", b"good"):
        await write(plain, OWNER, a=body)
    since = await now()
    await rewrite_and_thin(plain, [b"bad"] * 5, [2])
    await rewrite_and_thin(plain, [b"bad"], [1])
    (group,) = plain.meta.holders("photos")
    await plain.meta.shard(group, DropTrash(bucket="photos", limit=1), deadline=soon())
    await undo(plain, since, fails=INCOMPLETE)
    assert await read_all(plain) == {"a": b"bad"}


@pytest.mark.parametrize("bad", [None, b"bad"])
async def test_noncurrent_null_version_returns_although_a_bad_one_has_its_id(plain, bad):
    async def list_contents():
        return {row.etag for row in await list_rows(plain) if not row.marker}

    await write(plain, OWNER, a=b"first")
    await plain.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    await write(plain, OWNER, a=b"second")
    contents, since = await list_contents(), await now()
    await plain.objects.set_versioning(THIEF, "photos", Versioning.SUSPENDED, deadline=soon())
    await write(plain, THIEF, a=bad)
    job = await undo(plain, since, access_key="leaked")
    assert (await read_all(plain), await list_contents()) == ({"a": b"second"}, contents)
    await undo(plain, since, access_key="leaked", check="true")
    await undo(plain, since, access_key=job_name(job.job))
    assert (await read_all(plain)).get("a") == bad


async def test_undo_fails_until_the_id_of_a_null_version_from_a_backup_is_free(plain, tmp_path):
    await turn_trash_off(plain)
    await write(plain, OWNER, a=b"first")
    await plain.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    await write(plain, OWNER, a=b"second")
    _, first = await list_rows(plain)
    await plain.add_repository(tmp_path / "vault")
    await plain.back_up()
    since = await now()
    await plain.objects.set_versioning(THIEF, "photos", Versioning.SUSPENDED, deadline=soon())
    await write(plain, THIEF, a=b"bad")
    row = await undo(plain, since, force=True, fails=INCOMPLETE)
    assert "still lack an older version" in row.error
    await plain.objects.delete_version(OWNER, "photos", "a", "null", deadline=soon())
    await undo(plain, since, force=True)
    assert (await list_rows(plain))[-1].etag == first.etag
    assert await read_all(plain) == {"a": b"second"}
