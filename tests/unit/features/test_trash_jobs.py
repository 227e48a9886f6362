"""Listing, restoring and purging the trash, on real metadata in one process."""

import asyncio
import random  # noqa: TID251 - seeded
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

import dwd.node.features  # noqa: F401 - registers the settings
from dwd.api.console.page import Arguments
from dwd.api.console.rendering import Renderer
from dwd.api.console.user_site import restores
from dwd.api.console.user_site import trash as user_trash
from dwd.api.plugins.registry import CATALOGUE
from dwd.base import gates
from dwd.base.errors import AlreadyExists, Conflict, InvalidArgument, NotFound, PermissionDenied, Unavailable
from dwd.base.ids import parse_job_name
from dwd.base.settings.proposal import Proposal
from dwd.base.units import format_instant
from dwd.base.versions import Versioning
from dwd.features.approvals.trash import list_shortened_periods
from dwd.features.trash import restore_job
from dwd.features.trash.api import TrashServicer
from dwd.features.trash.purge_job import PurgeKind
from dwd.features.trash.selection import Selection
from dwd.meta.core.shard.queries import ListVersions
from dwd.meta.core.shard.trash.commands import DropTrash, ListTrash
from dwd.meta.trash.client import Trash
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Interface, Request
from dwd.objects import restore_plan, restore_steps
from dwd.objects.access.actions import Action
from dwd.objects.authentication import Credential
from dwd.objects.authorisation import BucketAccess, load_bucket_access
from dwd.objects.bodies import GivenBody
from dwd.objects.context import version_id
from dwd.objects.core.headers import DEFAULT
from dwd.objects.core.lifecycle_rules import LIFECYCLE, Rule, Rules, When, encode_rules
from dwd.objects.s3client.core.requests import Keys
from dwd.pb.admin.v1.trash_pb2 import ListTrashBucketsRequest, ListTrashEntriesRequest
from tests.support.fakes.dr_node import dr_node
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import later
from tests.support.fakes.restore_site import OWNER, Site


class Store(Site):
    @property
    def feature_context(self):
        return SimpleNamespace(meta=self.meta, clock=CLOCK, deadline=soon)

    async def write(self, key, *bodies):
        """Puts each body in turn. None deletes the key."""
        for body in bodies:
            if body is None:
                await self.objects.delete(OWNER, "photos", key, deadline=soon())
            else:
                await self.objects.put(OWNER, "photos", key, GivenBody(body), headers=DEFAULT, deadline=soon())

    async def list_rows(self):
        return (await self.meta.list_versions(ListVersions(bucket="photos"), deadline=soon())).versions

    async def read_all(self):
        return {row.key: await self.get(row.key) for row in await self.list_rows() if row.latest and not row.marker}

    async def list_entries(self, **fields):
        request, entries = ListTrashEntriesRequest(bucket="photos", limit=2, **fields), []
        while True:
            page = await TrashServicer(self.feature_context).ListTrashEntries(request, None)
            entries, request.after = [*entries, *page.entries], page.next_after
            if not page.next_after:
                return entries

    async def list_totals(self):
        return (await TrashServicer(self.feature_context).ListTrashBuckets(ListTrashBucketsRequest(), None)).buckets

    async def run_job(self, verb, *, fails="", **arguments):
        row = await self.node.run(f"trash.{verb}", bucket="photos", **arguments)
        assert row.error_code == fails, row.error
        return row.result or row.error

    async def recreate(self):
        await self.objects.delete_bucket(OWNER, "photos", deadline=soon())
        await self.objects.create_bucket(OWNER, "photos", deadline=soon())


@pytest.fixture
async def store(tmp_path, monkeypatch):
    monkeypatch.setattr(restore_plan, "PAGE_STEPS", 2)
    monkeypatch.setattr(user_trash, "list_keys", AsyncMock())
    keys, middleware = {}, Middleware()
    credentials = SimpleNamespace(find=AsyncMock(side_effect=keys.get))

    def build_kinds(dr):
        open_order = partial(restores.OrderRunner, dr.objects, credentials, middleware)
        return restore_job.RestoreKind(dr.objects, open_order), PurgeKind(dr.meta, dr.clock)

    async with dr_node(tmp_path, build_kinds) as node:
        store = Store(node)
        store.keys, store.middleware = keys, middleware
        await store.objects.create_bucket(OWNER, "photos", deadline=soon())
        yield store


async def test_restore_keeps_existing_objects_and_counts_every_entry(store):
    await store.write("a", b"1", b"2", b"3", None)
    await store.write("b", b"old", None, b"new")
    assert len(await store.list_entries()) == (await store.list_totals())[0].entries == 4
    rest = "1 skipped because the key exists, 2 skipped for a newer entry of the key"
    assert await store.run_job("restore") == f"4 entries: 1 restored, {rest}"
    assert await store.run_job("restore") == f"4 entries: 1 already restored, {rest}"
    await store.run_job("restore", prefix="b", fails="trash.key_exists")
    assert await store.read_all() == {"a": b"3", "b": b"new"}

    await store.run_job("restore", prefix="b", replace="true")
    oldest = (await store.list_entries(prefix="a", exact=True))[-1]
    await store.run_job("restore", prefix="a", exact="true", entry=oldest.id, replace="true")
    assert await store.read_all() == {"a": b"1", "b": b"old"}


@pytest.mark.parametrize("versioning", [Versioning.OFF, Versioning.SUSPENDED])
async def test_repeated_replace_does_not_bring_the_bad_content_back(store, versioning):
    if versioning is not Versioning.OFF:
        await store.objects.set_versioning(OWNER, "photos", versioning, deadline=soon())
    await store.write("a", b"good", b"bad")
    for _ in range(3):
        await store.run_job("restore", replace="true")
        assert await store.read_all() == {"a": b"good"}


@pytest.mark.parametrize("versioning", list(Versioning))
async def test_last_deletion_returns_its_own_contents_and_no_earlier_deletion(store, versioning):
    if versioning is not Versioning.OFF:
        await store.objects.set_versioning(OWNER, "photos", versioning, deadline=soon())
    for keys, body in (("abcde", b"old"), ("abcde", None), ("abcd", b"new"), ("abcd", None)):
        await later()
        for key in keys:
            await store.write(key, body)
    request = ListTrashEntriesRequest(bucket="photos", plan=True)
    last, every = (await TrashServicer(store.feature_context).ListTrashEntries(request, None)).offers
    assert (last.objects, last.size, every.objects) == (4, 12, 5)
    plan, _ = await store.parts.jobs.plan("trash.restore", {"bucket": "photos"}, force=False)
    since = format_instant(last.since_unix_ms)
    assert plan.estimates[-1].endswith(f"4 objects: --since {since}")
    assert "4 restored" in await store.run_job("restore", since=since)
    assert "4 already restored" in await store.run_job("restore", since=since)
    assert await store.read_all() == dict.fromkeys("abcd", b"new")
    await store.run_job("restore", prefix="e", exact="true")
    assert (await store.read_all())["e"] == b"old"


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
async def test_restore_returns_what_an_accident_deleted_and_a_second_writes_nothing(store, monkeypatch, seed):
    rng, keys = random.Random(seed), "abcdefgh"
    monkeypatch.setattr(restore_plan, "KEY_STEPS_MAX", 3)
    monkeypatch.setattr("dwd.objects.history.READ_AHEAD", 2)
    monkeypatch.setattr("dwd.meta.core.shard.read_objects.SKIPPED_MAX", 2)
    for versioning in (None, Versioning.ENABLED, Versioning.SUSPENDED)[: seed % 3 + 1]:
        if versioning:
            await store.objects.set_versioning(OWNER, "photos", versioning, deadline=soon())
        for _ in range(20):
            await store.write(rng.choice(keys), None if rng.random() < 0.25 else rng.randbytes(8))
    wanted = await store.read_all()
    await later()
    since = format_instant(CLOCK.unix_ms())
    for key in wanted:
        await store.write(key, *[None] * rng.randint(1, 2))
        for row in await store.list_rows() if seed % 3 and rng.random() < 0.5 else ():
            if row.key == key:
                await store.objects.delete_version(OWNER, "photos", key, version_id(row), deadline=soon())
    await store.run_job("restore", since=since)
    rows = await store.list_rows()
    assert await store.read_all() == wanted
    await store.run_job("restore", since=since)
    assert await store.list_rows() == rows


async def test_restore_says_that_a_rule_will_expire_the_version_again(store):
    await store.write("a", b"1", None)
    await store.write("b", b"1", None)
    for key, when in (("a", When(days=30)), ("b", When(unix_ms=0))):
        rules = encode_rules(Rules(rules=(Rule(id="all", expires=when),)))
        await store.objects.set_document(OWNER, "photos", LIFECYCLE, rules, deadline=soon())
        assert ("may expire 1 restored version again" in await store.run_job("restore", prefix=key)) == (key == "b")


async def test_filters_select_only_their_entries(store):
    for key in ("a", "ab", "b"):
        await store.write(key, b"1", None)
    await later()
    since = format_instant(CLOCK.unix_ms())
    await store.write("c", b"1", None)
    await store.run_job("restore", since=since)
    assert list(await store.read_all()) == ["c"]
    assert await store.run_job("purge", prefix="a", exact="true") == "purged 1 entry"
    assert await store.run_job("purge", prefix="c") == "purged 1 entry"
    assert [entry.key for entry in await store.list_entries()] == ["ab", "b"]
    assert await store.read_all() == {"c": b"1"}
    for verb in ("restore", "purge"):
        with pytest.raises(NotFound, match="found no entries under 'z'"):
            await store.run_job(verb, prefix="z")


async def test_deleted_bucket_returns_with_its_history(store):
    await store.write("a", b"null")
    await store.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    await store.write("a", b"1", b"2")
    await store.write("b", b"1", None)
    rows = await store.list_rows()
    await later()
    since = format_instant(CLOCK.unix_ms())
    await store.write("a", None)
    for row in await store.list_rows():
        await store.objects.delete_version(OWNER, "photos", row.key, version_id(row), deadline=soon())
    await store.objects.delete_bucket(OWNER, "photos", deadline=soon())
    assert (await store.list_totals())[0].deleted_by == OWNER.user
    await store.run_job("restore", since=since)
    assert (await store.run_job("restore", since=since)).startswith("6 entries: 5 already restored, 1 skipped")
    assert [(row.key, row.version) for row in await store.list_rows()] == [(row.key, row.version) for row in rows]
    assert await store.read_all() == {"a": b"2"}


async def destroy_noncurrent_null_version(store):
    """Leaves the key with a null marker, a version behind it, and the former null version in the trash."""
    await store.write("a", b"first")
    await store.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    await store.write("a", b"second!")
    await store.objects.set_versioning(OWNER, "photos", Versioning.SUSPENDED, deadline=soon())
    await store.write("a", None)


@pytest.mark.parametrize("step", ["remove_obstacle", "restore_entry"])
async def test_resumed_restore_returns_the_null_version_whose_marker_it_has_removed(store, monkeypatch, step):
    await destroy_noncurrent_null_version(store)
    run_step = getattr(restore_steps, step)

    async def lose_answer(*arguments, **options):
        monkeypatch.setattr(restore_steps, step, run_step)
        await run_step(*arguments, **options)
        raise Unavailable("test.lost", "the answer got lost")

    monkeypatch.setattr(restore_steps, step, lose_answer)
    await store.run_job("restore")
    assert [row.size for row in await store.list_rows()] == [7, 7, 5]


@pytest.mark.parametrize("may_delete", [False, True])
async def test_users_restore_removes_a_marker_only_with_the_right_to_delete_versions(store, monkeypatch, may_delete):
    await destroy_noncurrent_null_version(store)
    decide = BucketAccess.decide

    def decide_without_deletions(access, action, *arguments, **options):
        if action is Action.DELETE_OBJECT and not may_delete:
            return SimpleNamespace(allowed=False)
        return decide(access, action, *arguments, **options)

    monkeypatch.setattr(BucketAccess, "decide", decide_without_deletions)
    await submit_until_done(sign_in(store))
    assert [row.size for row in await store.list_rows()] == ([7, 7, 5] if may_delete else [7, 0, 7])


async def test_restore_replaces_no_noncurrent_null_version_while_versioning_is_suspended(store):
    await store.write("a", b"old", b"noncurrent")
    await store.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    await store.write("a", None)
    await store.objects.set_versioning(OWNER, "photos", Versioning.SUSPENDED, deadline=soon())
    (entry,) = await store.list_entries()
    for _ in range(2):
        await store.run_job("restore", prefix="a", exact="true", entry=entry.id)
        assert [row.size for row in await store.list_rows()] == [3, 0, 10]


def sign_in(store, user="ann", access_key="", prefix=""):
    """Returns the view of a user's request for the trash's page."""
    caller, context = replace(OWNER, user=user, access_key=access_key or user), store.parts.objects
    store.keys[caller.access_key] = credential = Credential(caller=caller, secret="", who=f"user/{user}")
    request = Request(door=Interface.CONSOLE, who=credential.who, headers={"cookie": "the-cookie"})
    return SimpleNamespace(
        bucket="photos",
        arguments={"prefix": prefix},
        services=SimpleNamespace(
            node=SimpleNamespace(meta=store.meta, clock=CLOCK, jobs=store.parts.jobs, deadline=store.parts.deadline)
        ),
        credential=credential,
        session=SimpleNamespace(login=SimpleNamespace(keys=Keys(access_key=caller.access_key, secret_key="hidden"))),
        incoming=SimpleNamespace(request=request),
        limit_creation=lambda: None,
        load_access=lambda: load_bucket_access(context, caller, "photos", deadline=soon()),
    )


async def submit_until_done(view, **fields):
    """Repeats the form as the browser does, and returns the last message."""
    while (done := await user_trash._restore_folder(view, Arguments(fields))).repeat_with:
        fields |= done.repeat_with
    return done.message


async def restore_folder(store, monkeypatch, since, may_read=lambda _: True):
    """Restores the bucket as the console does for a user."""
    monkeypatch.setattr(restores, "may_restore", lambda _, row, __: not row.marker and may_read(row))
    return await submit_until_done(sign_in(store), since=since)


@pytest.fixture
async def held(store, monkeypatch):
    """Deletes six keys. Users' requests do not wait for their jobs, which write nothing until the event is set."""
    monkeypatch.setattr(user_trash, "REQUEST_SECONDS", 0.05)
    for key in "abcdef":
        await store.write(key, b"1", None)
    released = asyncio.Event()

    async def wait_for_release(_):
        await released.wait()

    store.middleware.checks.append(wait_for_release)
    return released


async def start_restore(view):
    return (await user_trash._restore_folder(view, Arguments())).repeat_with


@pytest.mark.slow
async def test_users_job_ends_without_the_page_and_is_audited_by_key(store, held):
    store.middleware.observers.append((seen := []).append)
    job = (await start_restore(sign_in(store)))["job"]
    held.set()
    row = await store.node.ended(parse_job_name(job))
    assert (row.result, row.total, row.asked_by) == ("Restored 6 files.", 6, "user/ann")
    assert sorted((request.who, request.key) for request in seen) == [("user/ann", key) for key in "abcdef"]
    assert not any(secret in row.plan.details for secret in (b"the-cookie", b"hidden"))
    assert await submit_until_done(sign_in(store)) == "This is already restored."


@pytest.mark.parametrize("successor", [None, "bob"])
async def test_users_job_stops_when_the_key_is_no_longer_the_users(store, held, successor):
    async def revoke(_):
        store.keys.clear()
        if successor:
            sign_in(store, successor, access_key="ann")

    store.middleware.checks.append(revoke)
    held.set()
    with pytest.raises(Conflict, match="stopped early"):
        await submit_until_done(sign_in(store))
    assert "".join(await store.read_all()) == "ab"


async def test_users_job_names_a_refused_file_and_restores_the_others(store, held):
    async def refuse(request):
        if request.key == "c":
            raise PermissionDenied("objects.access_denied", "policy top-secret denies this")

    store.middleware.checks.append(refuse)
    held.set()
    with pytest.raises(Conflict, match=r"Restored 5 files. 1 file failed: you do not have permission for this \('c'\)"):
        await submit_until_done(sign_in(store))


@pytest.mark.slow
async def test_user_has_one_job_which_nobody_else_can_join_or_follow(store, held):
    started = await start_restore(sign_in(store))
    assert await start_restore(sign_in(store)) == started
    for view in (sign_in(store, prefix="a"), sign_in(store, access_key="narrower")):
        with pytest.raises(Conflict, match="another restore of yours"):
            await start_restore(view)
    for view in (sign_in(store, "bob"), sign_in(store, access_key="narrower")):
        with pytest.raises(NotFound):
            await submit_until_done(view, **started)
    with pytest.raises(InvalidArgument):
        await store.run_job("restore", user="user/ann")


@pytest.mark.slow
async def test_user_waits_while_other_users_jobs_are_at_their_limit(store, held):
    jobs = [await start_restore(sign_in(store, user, prefix=key)) for user, key in zip("xyz", "abc", strict=True)]
    assert ["job" in fields for fields in jobs] == [True, True, False]
    held.set()
    assert await submit_until_done(sign_in(store, "z", prefix="c"), **jobs[-1]) == "Restored 1 file."


async def test_user_restores_only_single_files_until_an_upgrade_is_finalized(store, monkeypatch):
    for key in "ab":
        await store.write(key, b"1", None)
    view = sign_in(store)
    view.services.objects, view.middleware = store.parts.objects, store.middleware
    page = await Trash(store.meta, CLOCK).page(
        ListTrash(bucket="photos", created=store.meta.view.bucket("photos").created)
    )
    with monkeypatch.context() as upgrade:
        upgrade.setattr(store.meta, "version", lambda _: gates.TRASH)  # the version of release 1.5
        with pytest.raises(Conflict, match="being upgraded") as raised:
            await submit_until_done(view)
        assert "restore single files" in raised.value.hint
        assert not (await store.parts.jobs.page(kind="trash.restore", over=True, limit=1, deadline=soon())).jobs
        assert not store.parts.jobs.live(), "a node of release 1.5 could not run the job"
        form = Arguments({"selected.1": user_trash._encode_token(page.entries[0])})
        await user_trash._restore_file(view, form, replaces=False)
        assert list(await store.read_all()) == ["a"]
    assert await submit_until_done(view) == "Restored 1 file."
    assert list(await store.read_all()) == ["a", "b"]


async def test_users_job_does_not_bring_a_deleted_bucket_back(store, held, monkeypatch):
    run = restore_job.RestoreKind.run

    async def delete_bucket_first(kind, job):
        await store.objects.delete_bucket(OWNER, "photos", deadline=soon())
        await run(kind, job)

    monkeypatch.setattr(restore_job.RestoreKind, "run", delete_bucket_first)
    held.set()
    with pytest.raises(Conflict, match="stopped early"):
        await submit_until_done(sign_in(store))
    assert store.meta.view.bucket("photos") is None


async def delete_and_evict(store, *, is_same_accident):
    """Deletes six keys, and drops the entries of the first two. Returns a time before the accident."""
    for key in "abcdef":
        await store.write(key, b"1")
    await later()
    since = format_instant(CLOCK.unix_ms())
    for key in "abcdef":
        if key == "c" and not is_same_accident:
            await later()
            since = format_instant(CLOCK.unix_ms())
        await store.write(key, None)
    for key in "ab":
        await Trash(store.meta, CLOCK).purge(DropTrash(bucket="photos", prefix=key))
    return since


@pytest.mark.parametrize("has_since", [False, True])
async def test_restore_returns_the_rest_and_fails_if_the_trash_lost_part_of_the_accident(store, monkeypatch, has_since):
    since = await delete_and_evict(store, is_same_accident=True)
    arguments = {"since": since} if has_since else {}
    await store.run_job("restore", prefix="c", exact="true")
    assert "3 restored" in await store.run_job("restore", fails="trash.incomplete", **arguments)
    assert "".join(await store.read_all()) == "cdef"
    plan = restore_job.RestoreKind.plan
    monkeypatch.setattr(restore_job.RestoreKind, "plan", lambda kind, given, **_: plan(kind, given, force=True))
    assert "the trash has lost entries" in await store.run_job("restore", **arguments)


@pytest.mark.parametrize("has_since", [False, True])
async def test_users_restore_fails_if_the_trash_lost_files(store, monkeypatch, has_since):
    since = await delete_and_evict(store, is_same_accident=True)
    with pytest.raises(Conflict, match=r"Restored 4 files.*may be missing"):
        await restore_folder(store, monkeypatch, since if has_since else "")
    assert "".join(await store.read_all()) == "cdef"


async def test_users_restore_remembers_a_file_that_was_lost_on_an_earlier_page(store, monkeypatch):
    monkeypatch.setattr(Trash, "read_reach", AsyncMock(return_value=SimpleNamespace(last_loss=0)))
    for key in "abcdef":
        await store.write(key, b"1", None)
    run_steps = restores.run_steps

    async def evict_first(*arguments):
        await Trash(store.meta, CLOCK).purge(DropTrash(bucket="photos", prefix="a"))
        return await run_steps(*arguments)

    monkeypatch.setattr(restores, "run_steps", evict_first)
    with pytest.raises(Conflict, match=r"Restored 5 files.*no longer offers you 1 file"):
        await restore_folder(store, monkeypatch, "")


@pytest.mark.parametrize("bound", ["since", "pause", "period"])
async def test_restore_succeeds_if_the_trash_lost_only_older_entries(store, monkeypatch, bound):
    since = await delete_and_evict(store, is_same_accident=False)
    if bound == "pause":
        monkeypatch.setattr("dwd.objects.restore_steps.PAUSE_MS", 0)
    if bound == "period":
        monkeypatch.setattr(Trash, "seconds", lambda *_: 0.001)
        await later()
    await store.run_job("restore", **({"since": since} if bound == "since" else {}))
    await restore_folder(store, monkeypatch, since if bound == "since" else "")
    assert "".join(await store.read_all()) == "cdef"


@pytest.mark.parametrize("newer", [None, b"secret"])
async def test_older_version_stays_in_the_trash_if_a_user_cannot_restore_the_newer(store, monkeypatch, newer):
    monkeypatch.setattr(restore_plan, "KEY_STEPS_MAX", 1)
    await store.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    await store.write("a", b"1", newer)
    await store.write("b", b"2")
    await later()
    since = format_instant(CLOCK.unix_ms())
    for row in await store.list_rows():
        await store.objects.delete_version(OWNER, "photos", row.key, version_id(row), deadline=soon())
    await restore_folder(store, monkeypatch, since, lambda row: row.size == 1)
    assert await store.read_all() == {"b": b"2"}


async def test_partial_preview_takes_no_time_from_its_first_keys(store, monkeypatch):
    monkeypatch.setattr(restore_plan, "PREVIEW_STEPS", 2)
    for key in "dcba":
        await later()
        await store.write(key, b"1", None)
    request = ListTrashEntriesRequest(bucket="photos", plan=True)
    (offer,) = (await TrashServicer(store.feature_context).ListTrashEntries(request, None)).offers
    assert (offer.since_unix_ms, offer.objects, offer.is_whole) == (0, 2, False)
    await restore_folder(store, monkeypatch, "")
    assert "".join(await store.read_all()) == "abcd"
    (offer,) = (await TrashServicer(store.feature_context).ListTrashEntries(request, None)).offers
    assert not offer.objects, "later keys may still be deleted, so the offer stays"


@pytest.mark.parametrize("is_operator", [False, True])
async def test_page_asks_for_a_time_if_the_preview_is_partial(is_operator):
    view = SimpleNamespace(
        arguments={"bucket": "photos", "prefix": ""}, is_operator=is_operator, may=lambda _: is_operator
    )
    values = {"rows": [], "offers": restore_plan.list_offers([], is_whole=False), "note": "", "first": "", "later": ""}
    page = await Renderer().render("trash.html", "entries", values, view=view)
    assert all(words in page for words in ("All deletions", "Restore all deleted files", "Deleted since"))
    assert not any(words in page for words in ("The last deletion", "@0.000", "%400.000", "&lt;"))


async def test_removed_delete_marker_does_not_hide_an_object_again(store):
    await store.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    await store.write("a", b"1", None)
    await store.objects.delete_version(OWNER, "photos", "a", version_id((await store.list_rows())[0]), deadline=soon())
    await store.run_job("restore", fails="trash.key_exists")
    assert await store.read_all() == {"a": b"1"}


async def test_deleted_version_returns_although_it_has_uncovered_an_older_one(store):
    await store.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    await store.write("a", b"1", b"2")
    rows = await store.list_rows()
    await store.objects.delete_version(OWNER, "photos", "a", version_id(rows[0]), deadline=soon())
    assert await store.run_job("restore") == "1 entry: 1 restored"
    assert await store.run_job("restore", replace="true") == "1 entry: 1 already restored"
    assert [row.version for row in await store.list_rows()] == [row.version for row in rows]


async def test_object_returns_when_versioning_is_suspended(store):
    await store.objects.set_versioning(OWNER, "photos", Versioning.SUSPENDED, deadline=soon())
    await store.write("a", b"1", None, None)
    await store.run_job("restore")
    assert await store.read_all() == {"a": b"1"}


async def test_repeated_deletion_with_suspended_versioning_brings_no_older_version_back(store):
    await store.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    await store.write("a", b"1")
    await store.objects.set_versioning(OWNER, "photos", Versioning.SUSPENDED, deadline=soon())
    await store.write("a", None)
    await later()
    since = format_instant(CLOCK.unix_ms())
    await store.write("a", None)
    await store.write("b", b"2", None)
    await store.run_job("restore", since=since)
    assert await store.read_all() == {"b": b"2"}


async def test_earlier_bucket_is_purged_but_never_restored_into_its_successor(store):
    await store.write("a", b"1", None)
    await store.recreate()
    (earlier,) = await store.list_totals()
    with pytest.raises(NotFound) as raised:
        await store.run_job("restore")
    assert earlier.bucket_id in raised.value.hint
    with pytest.raises(AlreadyExists):
        await store.run_job("restore", bucket_id=earlier.bucket_id)
    await store.write("a", b"2", None)
    assert await store.run_job("purge", prefix="a") == "purged 2 entries"
    assert not await store.list_totals()


async def test_restore_resumes_after_an_outage_and_fails_for_a_refused_entry(store, monkeypatch):
    errors, restore = (
        {"c": Unavailable("x.down", "down"), "e": PermissionDenied("x.no", "no")},
        restore_job.apply_step,
    )

    async def fail_once(context, bucket, writer, step):
        if error := errors.pop(step.row.key, None):
            raise error
        return await restore(context, bucket, writer, step)

    monkeypatch.setattr(restore_job, "apply_step", fail_once)
    for key in "abcdef":
        await store.write(key, b"1", None)
    error = await store.run_job("restore", fails="trash.incomplete")
    assert error.startswith("6 entries: ")
    assert "1 failed: no ('e')" in error
    assert "".join(await store.read_all()) == "abcdf"


@pytest.mark.parametrize("bad", [{"prefix": ""}, {"exact": "true"}, {"exact": "y"}, {"entry": "1"}, {"since": "1h"}])
def test_bad_arguments_are_refused(bad):
    with pytest.raises(InvalidArgument):
        Selection(None, CLOCK, {"bucket": "photos", **bad})


async def test_every_way_to_shorten_the_trash_is_found(store):
    async def judge(stored, edits):
        return await list_shortened_periods(store.feature_context, Proposal(CATALOGUE, stored, edits))

    own, framework = "trash.period@bucket/photos", {"compliance.soc2": "on"}
    assert await judge({}, {"trash.period": "30d"}) == await judge({}, framework) == []
    assert await judge({own: "30d"}, {own: ""}) == ["trash.period to 7d for bucket photos"]
    assert await judge({own: "7d", **framework}, {own: ""}) == ["trash.period to off for bucket photos"]
    await store.write("a", b"1", None)
    assert await judge({}, framework) == ["trash.period to off by enabling a framework"]
    assert await judge({own: "7d"}, framework) == []
