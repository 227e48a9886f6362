"""Real backups come back through the job: exactly, beside, over, and while clients write."""

from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.api.admin import users
from dwd.base.errors import Conflict, InvalidArgument, PermissionDenied, SafetyRefused
from dwd.base.formats.bucket_owners import OWNER_GRANT, OWNERS, encode_owner_grant, encode_owners
from dwd.base.ids import Stamp
from dwd.base.policy import Policy
from dwd.base.units import MIB, format_bytes
from dwd.base.versions import NULL_VERSION, conflict_version_id
from dwd.features.backup.control import snapshot_control
from dwd.features.backup.core.saved import SavedVersion, Scope, VersionName
from dwd.features.backup.restore.core.items import Chooser
from dwd.features.backup.restore.core.spec import parse_spec
from dwd.features.backup.restore.history import read_restore_record
from dwd.features.backup.restore.job import RestoreKind
from dwd.features.backup.restore.sources import Sources
from dwd.meta.core.control.commands import ChangeIam, CreateAccessKey, CreateNamedKey, CreateUser, SetBucketPolicy
from dwd.meta.core.control.iam.entities import GENERATION, Entity, build_edit
from dwd.meta.core.control.rows import Standing
from dwd.meta.core.shard.replication.rows import Content
from dwd.meta.jobs.leased import LeasedJob
from dwd.net.keys.access_keys import encrypt_secret, new_access_key
from dwd.net.keys.data_keys import NAMED_PURPOSE, OpenedKeys, new_key
from dwd.objects.core.headers import DEFAULT
from dwd.objects.core.lifecycle_rules import Rules, encode_rules
from dwd.objects.core.ranges import RangeRequest
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import CompletedPart, CopySource, Precondition
from tests.support.fakes import short_blocks
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import OWNER, Site
from tests.support.features.backup import BLOCK, HELD, LARGE, SEALED, keep_versions, upload

CUSTOMERS = Encryption(mode=EncryptionMode.CUSTOMER_KEY, customer_key=b"c" * 32)


def files(folder: Path) -> dict[Path, int]:
    return {path: path.stat().st_mtime_ns for path in folder.rglob("*")}


@pytest.mark.slow
async def test_every_kind_of_version_comes_back_exactly_in_another_cluster(
    site: Site, fresh: Site, tmp_path: Path
) -> None:
    sealed = OpenedKeys(site.parts.ring, purpose=NAMED_PURPOSE).encrypt_key("legal", new_key())
    await site.meta.control(CreateNamedKey(name="legal", sealed_key=sealed), deadline=soon())
    await site.put("history", b"null")
    await keep_versions(site)
    locked = await site.put("history", BLOCK, headers=HELD)
    await site.delete("history")
    await site.put("empty", b"")
    await site.put("named", b"n", encryption=Encryption(mode=EncryptionMode.NAMED_KEY, named_key="legal"))
    await site.put("theirs", BLOCK, encryption=CUSTOMERS)
    await upload(site, "parts", LARGE, b"tail")
    await upload(site, "no parts", b"")
    await site.back_up()
    before = files(tmp_path / "vault")
    assert "named keys legal" in await fresh.plan()

    job = await fresh.start()
    proof = await fresh.proof(job)

    assert (proof.proven, proof.restored_root) == (8, (await read_restore_record(fresh.parts, job)).manifest_root)
    assert await fresh.rows() == await site.rows()
    assert [await fresh.get(key) for key in ("history", "empty", "named")] == [None, b"", b"n"]
    assert await fresh.get("theirs", customer_key=CUSTOMERS.customer_key) == BLOCK
    assert [await fresh.get("parts", part_number=n) for n in (1, 2)] == [LARGE, b"tail"]
    with pytest.raises(PermissionDenied):
        await fresh.objects.delete_version(OWNER, "photos", "history", locked.version, deadline=soon())
    writes = fresh.shelf.writes
    assert (await fresh.restore(overwrite="true"), fresh.shelf.writes) == (proof, writes)
    assert files(tmp_path / "vault") == before
    with pytest.raises(InvalidArgument, match="customer-provided key"):
        await fresh.plan(bucket="photos", to_bucket="other")


async def test_accounts_come_back_and_what_acts_by_itself_waits(
    site: Site, fresh: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    def too_few(_: Policy) -> None:
        raise InvalidArgument("blocks.too_few_devices", "too few")

    key = new_access_key()
    for command in (
        CreateUser(name="ann"),
        CreateAccessKey(access_key=key.id, user="ann", sealed_secret=encrypt_secret(site.parts.ring, key)),
        SetBucketPolicy(name="photos", profile="rs-4-2"),
    ):
        await site.meta.control(command, deadline=soon())
    await site.objects.set_document(OWNER, "photos", "lifecycle", encode_rules(Rules(rules=())), deadline=soon())
    await site.back_up()
    monkeypatch.setattr(fresh.shelf, "validate", too_few)
    assert "rs-4-2 does not fit" in await fresh.plan()

    await fresh.restore()
    assert (fresh.meta.view.user("ann"), dict(fresh.meta.view.documents("photos"))) == (None, {})
    await fresh.restore(accounts="true", connect="true", versions="none")

    old, new = await snapshot_control(site.parts, Scope()), await snapshot_control(fresh.parts, Scope())
    assert (new.users, new.buckets[0].documents) == (old.users, old.buckets[0].documents)
    assert new.buckets[0].policy.profile == "auto"
    assert [user.keys for user in (await snapshot_control(site.parts, Scope(bucket="photos"))).users] == [()]


async def test_key_that_was_revoked_after_the_backup_is_restored_disabled(site: Site, monkeypatch) -> None:
    monkeypatch.delattr("dwd.features.backup.restore.settings.SetAccessKeyState")  # it takes no second step
    context = SimpleNamespace(meta=site.meta, clock=site.parts.clock, keyring=lambda: site.parts.ring, deadline=soon)
    await users.create_user(context, "ann", admin=False)
    leaked, pruned = [(await users.create_access_key(context, "ann")).id for _ in range(2)]
    await site.back_up()
    await users.delete_access_key(context, leaked)
    await users.delete_access_key(context, pruned, revoke=False)
    plan = await site.plan(accounts="true", versions="none")
    await site.restore(accounts="true", versions="none")
    states = [site.meta.view.access_key(key).key.standing for key in (leaked, pruned)]
    assert states == [Standing.DISABLED, Standing.ENABLED]
    assert f"{leaked} is restored disabled" in plan


async def test_restored_objects_lie_beside_the_originals_and_reach_the_next_backup(site: Site, fresh: Site) -> None:
    await keep_versions(site)
    for key, data in (("a/1", b"old"), ("a/1", BLOCK), ("a/2", b"2"), ("a/gone", b"x"), ("b", b"b")):
        await site.put(key, data, encryption=SEALED)
    await site.delete("a/gone")
    await site.objects.create_bucket(OWNER, "flat", deadline=soon())
    await site.back_up()
    with pytest.raises(InvalidArgument, match="requires versioning"):
        await site.plan(bucket="photos", to_bucket="flat")

    assert (await site.restore(bucket="photos", to_bucket="flat", prefix_map="a/=z/", versions="latest")).proven == 2
    await site.back_up()
    await fresh.restore(bucket="flat")

    assert [await fresh.get(key, "flat") for key in ("z/1", "z/2", "z/gone", "b")] == [BLOCK, b"2", None, None]
    await fresh.meta.control(CreateUser(name="eve"), deadline=soon())
    await fresh.objects.create_bucket(replace(OWNER, user="eve"), "photos", deadline=soon())
    with pytest.raises(SafetyRefused, match="another user"):
        await fresh.plan()


@pytest.mark.parametrize("versioned", [False, True])
async def test_overwriting_spares_what_clients_do_meanwhile(site: Site, versioned: bool) -> None:
    keys = ("changed", "deleted", "written meanwhile", "deleted meanwhile")
    if versioned:
        await keep_versions(site)
    for key in keys:
        await site.put(key, BLOCK)
    await site.back_up()
    newer = await site.put("changed", b"newer", headers=HELD if versioned else DEFAULT)
    await site.put("written meanwhile", b"newer")
    assert (await site.restore()).kept == (0 if versioned else 2)
    assert await site.get("changed") == b"newer"
    await site.delete("deleted")
    await site.delete("deleted meanwhile")
    plan = await site.plan(overwrite="true")
    assert ("PERMANENTLY LOST: 2" in plan) != versioned
    assert f"to be written: 4 ({format_bytes(4 * len(BLOCK))})" in plan

    async with site.halted_restore(overwrite="true") as job:
        await site.put("written meanwhile", b"client")
        await site.delete("deleted meanwhile")
    await site.proof(job)

    assert [await site.get(key) for key in keys] == [BLOCK, BLOCK, b"client", None]
    assert not versioned or await site.get("changed", version=newer.version) == b"newer"


@pytest.mark.parametrize("versioned", [False, True])
async def test_reads_go_through_and_deleted_keys_stay_away(site: Site, fresh: Site, versioned: bool) -> None:
    if versioned:
        await keep_versions(site)
    await site.put("twice", b"first")
    second = await site.put("twice", b"second")
    for key in ("deleted", "hidden", "taken"):
        await site.put(key, BLOCK)
    await site.delete("hidden")
    await upload(site, "large", LARGE)
    await site.back_up()
    wanted = {"deleted": None, "hidden": None, "taken": BLOCK, "twice": b"first" if versioned else b"second"}

    async with fresh.halted_restore() as job:
        assert (await fresh.get("twice"), await fresh.rows()) == (b"second", [])
        assert (
            await fresh.get("large", wanted=RangeRequest(first=4 * MIB - 1, last=4 * MIB)) == LARGE[4 * MIB - 1 :][:2]
        )
        await fresh.delete("deleted")
        with pytest.raises(Conflict):
            await fresh.put("taken", b"mine", precondition=Precondition(if_none_match=("*",)))
        if versioned:
            await fresh.objects.delete_version(OWNER, "photos", "twice", second.version, deadline=soon())
        assert {key: await fresh.get(key) for key in wanted} == wanted

    assert (await fresh.proof(job)).spared == 1
    assert {key: await fresh.get(key) for key in wanted} == wanted


async def test_proof_fails_and_names_the_key_when_devices_hold_other_bytes(site: Site, fresh: Site) -> None:
    await site.put("cat", BLOCK)
    await site.back_up()
    async with fresh.halted_restore() as job:
        fresh.shelf.held = dict.fromkeys(fresh.shelf.held, bytes(len(BLOCK)))
    assert "photos/'cat' has data that differs" in (await fresh.node.ended(job)).error


class Killed(Exception):
    pass


@pytest.mark.slow
async def test_another_runner_goes_on_after_every_proposal(
    site: Site, fresh: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    await keep_versions(site)
    for key in "aaabc":
        await site.put(key, key.encode())
    await upload(site, "parts", LARGE, b"tail")
    await site.back_up()
    seen: set[object] = set()

    def dying(method: Any) -> Any:
        async def call(job: LeasedJob, *more: Any, **named: Any) -> Any:
            answer = await method(job, *more, **named)
            if (place := (job.step, job.cursor, repr(more))) not in seen:
                seen.add(place)
                raise Killed
            return answer

        return call

    def succeeded(method: Any) -> Any:
        async def call(_: RestoreKind, job: LeasedJob) -> None:
            while True:
                with suppress(Killed):
                    await method(RestoreKind(Sources(fresh.parts), AsyncMock()), job)
                    return

        return call

    monkeypatch.setattr("dwd.features.backup.restore.source.PLACEMENTS_MAX", 2)
    for name in ("shard", "control", "report"):
        monkeypatch.setattr(LeasedJob, name, dying(getattr(LeasedJob, name)))
    for name in ("run", "verify"):
        monkeypatch.setattr(RestoreKind, name, succeeded(getattr(RestoreKind, name)))

    assert (await fresh.restore(overwrite="true")).proven == 6
    assert (await fresh.rows(), await fresh.get("parts")) == (await site.rows(), LARGE + b"tail")
    assert (len(fresh.shelf.held), len(seen) > 15) == (3, True)


@pytest.mark.parametrize(
    "said",
    [
        {"prefix": "a"},
        {"at": "2026-11-30T21:40:05"},
        {"at": "latest", "backup": "b1"},
        {"overwrite": "maybe"},
        {"overwirte": "true"},
        {"bucket": "b", "prefix": "a/", "prefix_map": "b/=c/"},
    ],
)
def test_unclear_wish_is_refused(said: dict[str, str]) -> None:
    with pytest.raises(InvalidArgument):
        parse_spec({"repo": "vault", **said})


@pytest.mark.slow
async def test_object_made_of_a_piece_of_another_is_proven_here_and_elsewhere(site: Site, fresh: Site) -> None:
    await site.objects.set_bucket_at_rest(OWNER, "photos", compression=3, deadline=soon())
    data, where = b"abcdefg" * MIB, (OWNER, "photos", "piece")
    await site.put("whole", data)
    made = await site.objects.create_upload(*where, headers=DEFAULT, checksum_kind=None, deadline=soon())
    source, wanted = CopySource(bucket="photos", key="whole"), RangeRequest(first=5, last=len(data) - 6)
    part = await site.objects.copy_part(OWNER, source, wanted, "photos", "piece", made.upload_id, 1, deadline=soon())
    await site.objects.complete_upload(
        *where, made.upload_id, (CompletedPart(number=1, etag=part.etag),), deadline=soon()
    )
    await site.back_up()
    assert await fresh.restore() == await site.restore()
    assert await fresh.get("piece") == data[5:-5]


@pytest.mark.parametrize(
    ("versions", "wanted"),
    [
        ("all", [("k", 10, False), ("k", 30, True), ("k", 20, False)]),
        ("latest", [("k", 20, False)]),
        ("conflicts", [("k.conflict-000000000000001e", 30, False)]),
    ],
)
def test_latest_version_goes_by_time_and_is_never_a_conflict_record(versions: str, wanted: list[object]) -> None:
    chooser = Chooser(parse_spec({"repo": "vault", "versions": versions}))
    saved = (
        SavedVersion(
            name=VersionName(bucket="b", key="k", version=name), content=Content(size=0, etag="", modified=Stamp(at))
        )
        for name, at in ((NULL_VERSION, 20), (10, 10), (conflict_version_id(30), 30))
    )
    items = [*(item for one in saved for item in chooser.feed_version(one)), *chooser.finish()]
    assert [(item.slot.key, item.content.modified, item.is_conflict_record) for item in items] == wanted


@pytest.mark.slow
@pytest.mark.parametrize("compression", [0, 3])
async def test_short_blocks_are_read_during_and_after_a_restore(
    site: Site, fresh: Site, monkeypatch: pytest.MonkeyPatch, compression: int
) -> None:
    async def check_reads() -> None:
        for key, encryption in encryptions.items():
            for wanted, data in short_blocks.RANGES:
                assert await fresh.get(key, customer_key=encryption.customer_key, wanted=wanted) == data

    short_blocks.force_short_blocks(monkeypatch)
    await site.objects.set_bucket_at_rest(OWNER, "photos", compression=compression, deadline=soon())
    encryptions = {"plain": Encryption(mode=EncryptionMode.NONE), "cluster": SEALED, "customer": CUSTOMERS}
    for key, encryption in encryptions.items():
        await site.put(key, short_blocks.DATA, encryption=encryption)
    await site.back_up()
    async with fresh.halted_restore() as job:
        await check_reads()
    await fresh.proof(job)
    await check_reads()


async def test_backups_restore_from_before_and_after_a_change_of_owner(site: Site, fresh: Site) -> None:
    await site.put("k", b"data")
    await site.back_up()
    await site.meta.control(CreateUser(name="eve"), deadline=soon())
    owners = encode_owners([OWNER.user], "eve")
    await site.meta.set_bucket_document("photos", OWNERS, owners, fenced=False, deadline=soon())
    await site.restore(bucket="photos")
    await site.back_up()
    await fresh.restore()
    for view in (site.meta.view, fresh.meta.view):
        assert (view.bucket("photos").owner, view.documents("photos")[OWNERS]) == ("eve", owners)


async def test_restore_does_not_grant_a_bucket_to_its_creator(site: Site, fresh: Site) -> None:
    created = encode_owner_grant(OWNER.user, granted=False)
    await site.meta.set_bucket_document("photos", OWNER_GRANT, created, fenced=False, deadline=soon())
    await site.put("k", b"data")
    await site.back_up()
    await site.restore(bucket="photos", to_bucket="copy")
    await fresh.restore()
    assert [site.meta.view.documents("copy")[OWNER_GRANT], fresh.meta.view.documents("photos")[OWNER_GRANT]] == [
        created
    ] * 2


async def test_interrupted_restore_does_not_grant_a_bucket_to_its_creator(site: Site, fresh: Site, monkeypatch) -> None:
    created = encode_owner_grant(OWNER.user, granted=False)
    await site.meta.set_bucket_document("photos", OWNER_GRANT, created, fenced=False, deadline=soon())
    await site.back_up()
    monkeypatch.setattr("dwd.features.backup.restore.settings.Settings._restore_documents", lambda *_, **__: ())
    await fresh.restore()
    assert fresh.meta.view.documents("photos")[OWNER_GRANT] == created


async def test_owner_that_a_restore_has_created_gets_its_keys_later(site: Site, fresh: Site) -> None:
    context = SimpleNamespace(meta=site.meta, clock=site.parts.clock, keyring=lambda: site.parts.ring, deadline=soon)
    await users.create_user(context, "ann", admin=False)
    key = await users.create_access_key(context, "ann")
    await site.objects.create_bucket(replace(OWNER, user="ann"), "notes", deadline=soon())
    await site.back_up()
    await fresh.restore()
    await fresh.restore(accounts="true", versions="none")
    assert fresh.meta.view.access_key(key.id).key.user == "ann"


async def test_later_user_with_the_owners_name_gets_no_restored_data(site: Site) -> None:
    await site.put("k", b"data")
    await site.back_up()
    await site.meta.control(CreateUser(name="boss", admin=True), deadline=soon())
    created_again = build_edit(Entity.USER, OWNER.user, {GENERATION: str(2**50)})
    await site.meta.control(ChangeIam(edits=(created_again,)), deadline=soon())
    await site.restore(bucket="photos", to_bucket="copy")
    assert site.meta.view.bucket("copy").owner == "boss"
    with pytest.raises(SafetyRefused, match="a later user"):
        await site.restore(bucket="photos")
