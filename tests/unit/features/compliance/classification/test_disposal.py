"""The job of disposal: what goes, and whether its certificate tells the truth."""

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any, cast

import pytest
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from dwd.base.blocks import Owner
from dwd.base.errors import Conflict, DeadlineExceeded, StorageFailed
from dwd.base.formats.signed_reports import extract_signature
from dwd.base.ids import BlockId, DeviceId, JobId, Stamp, job_name
from dwd.base.json_form import from_json
from dwd.base.units import DAY_MS
from dwd.base.versions import Versioning
from dwd.blocks.healing.bundle_worker import BundleRewriter
from dwd.blocks.placement.topology import DeviceHealth
from dwd.features.compliance.classification.disposal.certificates import Certificates, Statement
from dwd.features.compliance.classification.disposal.job import STEPS, DisposalKind, find_concurrent_restores
from dwd.meta.catalogue import ClientCatalogue
from dwd.meta.core.shard.bundles.commands import BundleRow, NextDueBundle
from dwd.meta.core.shard.queries import FROM_THE_START, GetObject
from dwd.meta.trash.client import Trash
from dwd.node.metadata_copy.writer import OVERDUE_AGE_MS
from dwd.objects.values import CopySource
from dwd.raft.log.space import KEPT_MS
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_audit_log import MemoryAuditLog
from tests.support.fakes.meta_group import CLUSTER
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.features.classification import (
    ADMIN,
    OWNER,
    Job,
    hold,
    keys,
    label,
    put,
    refused,
    retain,
    start_restore,
)
from tests.support.features.compliance import DISK
from tests.support.objects.shared_blocks import body, read, together

LARGE = bytes(40_000)


@dataclass
class Disk:
    """Stands for the topology, the recount and the purges: one device, which has every block until it is collected."""

    node: ObjectNode
    collected: set[BlockId] = field(default_factory=set)
    obeys: bool = True
    answers: bool = True
    compacts: bool = True
    tidy: bool = True
    idle_seconds: float = 0.0
    """How long the job has waited since the last block was collected."""
    purged: list[frozenset[str]] = field(default_factory=list)

    def devices(self) -> dict[DeviceId, Any]:
        return {DISK: SimpleNamespace(health=DeviceHealth.UP)}

    async def ask(self, asked: Mapping[DeviceId, Sequence[BlockId]], **_: object) -> dict[DeviceId, Any]:
        return {DISK: {block: 0 for block in asked[DISK] if block not in self.collected} if self.answers else None}

    async def purge(self, _device: DeviceId, _order: int, buckets: frozenset[str], **_: object) -> int:
        if not self.compacts:
            raise StorageFailed("blocks.device_read_only", "read-only")
        if not self.tidy:
            raise Conflict("blocks.orphans_left", "orphans")
        self.purged.append(buckets)
        return max(0, 2 - len(self.purged))

    async def collect(self, seconds: float) -> None:
        self.idle_seconds += seconds
        catalogue, (group,) = ClientCatalogue(self.node.meta), self.node.meta.shards()
        page = await catalogue.gc_page(group, before=Stamp(2**62), after=FROM_THE_START, limit=100, deadline=soon())
        if blocks := tuple(row.stored.block for row in page.rows):
            self.idle_seconds = 0.0
            self.collected.update(blocks if self.obeys else ())
            await catalogue.ack_gc(group, blocks, deadline=soon())


class Disposing:
    def __init__(self, node: ObjectNode, backups: Sequence[str] = ()) -> None:
        async def known(*_: object) -> Sequence[str]:
            return backups

        self.node, self.disk, self.trail = node, Disk(node), MemoryAuditLog()
        disk = cast("Any", self.disk)
        self.kind = DisposalKind(
            cluster=CLUSTER,
            objects=node.context,
            rewriter=BundleRewriter(meta=node.meta, store=node.shelf, clock=CLOCK),
            recount=disk,
            purging=disk,
            topology=disk,
            signer=self.trail,
            audit=self.trail,
            backups=known,
        )

    async def plan(self, **more: str) -> None:
        arguments = {"bucket": "bkt", "reason": "done", **more}
        self.job = Job(await self.kind.plan(arguments, force=False), arguments)
        self.job.node, self.job.fence = self.node, cast("Any", None)
        cast("Any", self.job).wait = self.disk.collect

    async def steps(self, *numbers: int) -> None:
        for number in numbers:
            self.job.step, self.job.cursor = number, b""
            await self.kind.run(self.job)

    async def run(self, **more: str) -> Statement:
        """Runs every step twice, as after the death of a runner."""
        await self.plan(**more)
        await self.steps(*sorted(2 * list(range(len(STEPS)))))
        await self.kind.verify(self.job)
        return await self.statement()

    async def statement(self) -> Statement:
        (self.certificate,) = [one async for one in Certificates(self.node.meta, CLOCK).each()]
        return from_json(Statement, self.certificate.file)


@pytest.fixture(autouse=True)
def small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.objects.bulk_delete.listing.PAGE", 2)


async def test_certificate_is_signed_when_all_of_the_class_is_gone(node: ObjectNode) -> None:
    await label(node, "internal")
    await label(node, "phi", "phi/")
    for key, data in (("a", LARGE), ("c", LARGE), ("phi/a", LARGE)):
        await put(node, key, data)
    disposing = Disposing(node, ["Repository vault"])
    said = await disposing.run(**{"class": "internal"})
    assert await keys(node) == ["phi/a"]
    assert (said.versions, said.size, said.complete) == (2, 80_000, True)
    assert "A lookup of 2 blocks by ID on 1 device found no fragments." in said.proven
    assert "Repository vault" in said.remains
    assert not node.meta.view.has_records("class.blocks")
    assert disposing.trail.acts[0].action == "compliance:DataDisposed"

    key, file = Ed25519PublicKey.from_public_bytes(await disposing.trail.public_key()), disposing.certificate.file
    key.verify(*extract_signature(file))
    with pytest.raises(InvalidSignature):
        key.verify(*extract_signature(file.replace(b'"versions": 2', b'"versions": 4')))


@pytest.mark.parametrize(
    ("fault", "told"),
    [
        ("obeys", "1 stray fragment"),
        ("answers", "did not respond"),
        ("compacts", "not compact"),
        ("tidy", "interrupted write"),
        ("", "a copy"),
    ],
)
async def test_certificate_is_not_complete_when_bytes_may_be_left(node: ObjectNode, fault: str, told: str) -> None:
    await put(node, "old/a", LARGE)
    disposing = Disposing(node)
    if fault:
        setattr(disposing.disk, fault, False)
    else:
        await node.service.copy(OWNER, CopySource(bucket="bkt", key="old/a"), "bkt", "copy", deadline=soon())
    said = await disposing.run(prefix="old/")
    assert not said.complete
    assert told in " ".join(said.remains)


async def test_certificate_is_not_complete_when_bytes_stood_in_the_metadata(node: ObjectNode) -> None:
    await put(node, "a", b"small")
    said = await Disposing(node).run()
    assert not said.complete
    (inline,) = [text for text in said.remains if "1 small version was stored in the metadata" in text]
    assert f"after {KEPT_MS // DAY_MS} days" in inline
    assert f"up to {OVERDUE_AGE_MS // DAY_MS} days" in inline


async def stored_with(node: ObjectNode, key: str) -> bytes:
    """Returns the whole block in which the object lies."""
    owned = (await node.meta.read(GetObject(bucket="bkt", key=key), deadline=soon())).blocks[0].owned
    owner, stored = Owner(bucket="bkt", key=owned.key), owned.stored
    return b"".join(await node.shelf.read(stored, owner=owner, offset=0, length=stored.length, deadline=soon()))


@pytest.mark.parametrize("meanwhile", ["", "a rewrite", "a slow rewrite", "a copy"])
@pytest.mark.usefixtures("no_trash")
async def test_bundle_is_rewritten_without_the_disposed_member(node: ObjectNode, meanwhile: str) -> None:
    await together(node, "old/a", "old/b", "c", "d", "e", "f", "g")
    await node.service.delete(OWNER, "bkt", "g", deadline=soon())
    if meanwhile == "a copy":
        await node.service.copy(OWNER, CopySource(bucket="bkt", key="old/a"), "bkt", "copy", deadline=soon())
    disposing, (group,), bucket = Disposing(node), node.meta.shards(), node.meta.view.bucket("bkt")
    due = await node.meta.read_group(group, NextDueBundle(after=FROM_THE_START, bucket="bkt"), deadline=soon())
    assert bucket is not None
    assert due.bundle is not None
    assert body("old/b") in await stored_with(node, "c")
    await disposing.plan(prefix="old/")
    await disposing.steps(0)
    if meanwhile == "a rewrite":
        await disposing.kind.rewriter.rewrite(group, bucket, due.bundle)
    await disposing.steps(1, 2, 2)
    if meanwhile == "a slow rewrite":
        await disposing.kind.rewriter.rewrite(group, bucket, due.bundle)
    await disposing.steps(3)
    await disposing.kind.run(disposing.job)  # another runner goes on from the cursor
    (certificate,) = [one async for one in Certificates(node.meta, CLOCK).each()]
    assert from_json(Statement, certificate.file).complete == (meanwhile != "a copy")
    assert body("old/b") not in await stored_with(node, "c")
    assert [await read(node, key) for key in "cdef"] == [body(key) for key in "cdef"]
    assert disposing.disk.purged == 3 * [{"bkt"}]


async def reencode(node: ObjectNode, key: str) -> None:
    """Gives the block of the object another id, as a change of profile does."""
    old = (await node.meta.read(GetObject(bucket="bkt", key=key), deadline=soon())).blocks[0].owned.stored
    new = replace(old, block=BlockId(old.block[:8] + hashlib.sha256(old.block).digest()[:8]))
    await ClientCatalogue(node.meta).replace_block(node.meta.shards()[0], old, new, deadline=soon())


@pytest.mark.parametrize("copied", [False, True])
async def test_block_is_followed_when_its_profile_changes_meanwhile(node: ObjectNode, copied: bool) -> None:
    await put(node, "old/a", LARGE)
    await reencode(node, "old/a")
    if copied:
        await node.service.copy(OWNER, CopySource(bucket="bkt", key="old/a"), "bkt", "copy", deadline=soon())
    disposing = Disposing(node)
    await disposing.plan(prefix="old/")
    await disposing.steps(0)
    await reencode(node, "old/a")
    await disposing.steps(1, 2, 3)
    assert (await disposing.statement()).complete != copied


async def due_bundle(node: ObjectNode) -> tuple[Any, Any, BundleRow]:
    """Returns what a worker has read when it begins to rewrite a bundle that holds old/a."""
    await together(node, "old/a", "c", "d", "g")
    await node.service.delete(OWNER, "bkt", "g", deadline=soon())
    (group,) = node.meta.shards()
    due = await node.meta.read_group(group, NextDueBundle(after=FROM_THE_START, bucket="bkt"), deadline=soon())
    assert due.bundle is not None
    return group, node.meta.view.bucket("bkt"), due.bundle


@pytest.mark.usefixtures("no_trash")
async def test_stalled_worker_moves_no_disposed_bytes_into_a_new_bundle(node: ObjectNode) -> None:
    due, disposing = await due_bundle(node), Disposing(node)
    before = await stored_with(node, "c")
    await disposing.plan(prefix="old/")
    await disposing.steps(0, 1)
    await disposing.kind.rewriter.rewrite(*due)
    assert await stored_with(node, "c") == before


@pytest.mark.usefixtures("no_trash")
async def test_purge_begins_when_a_stalled_worker_can_write_no_more(node: ObjectNode) -> None:
    due, disposing, clock = await due_bundle(node), Disposing(node), ManualClock()

    async def stalled_read(*given: Any, **named: Any) -> Any:
        data = await node.shelf.read(*given, **named | {"deadline": soon()})
        await disposing.plan(prefix="old/")
        await disposing.steps(0, 1, 2)
        clock.advance(disposing.disk.idle_seconds)
        return data

    async def write(*_: object, deadline: float, **__: object) -> None:
        assert deadline < clock.monotonic()
        raise DeadlineExceeded("blocks.deadline", "too late")

    store = cast("Any", SimpleNamespace(read=stalled_read, write=write))
    with refused("blocks.deadline"):
        await BundleRewriter(meta=node.meta, store=store, clock=clock).rewrite(*due)


@pytest.mark.parametrize("when", ["during the rewrite", "after it"])
@pytest.mark.usefixtures("no_trash")
async def test_certificate_is_true_when_the_last_copy_is_deleted_meanwhile(node: ObjectNode, when: str) -> None:
    await due_bundle(node)
    await node.service.copy(OWNER, CopySource(bucket="bkt", key="old/a"), "bkt", "copy", deadline=soon())
    disposing = Disposing(node)

    async def delete_copy(seconds: float) -> None:
        await node.service.delete(OWNER, "bkt", "copy", deadline=soon())
        await disposing.disk.collect(seconds)

    await disposing.plan(prefix="old/")
    if when == "during the rewrite":
        cast("Any", disposing.job).wait = delete_copy
    await disposing.steps(0, 1, 2)
    await delete_copy(0)
    await disposing.steps(3)
    gone = body("old/a") not in await stored_with(node, "c")
    assert (await disposing.statement()).complete == gone == (when == "during the rewrite")


async def test_what_is_kept_stays_and_is_counted(node: ObjectNode) -> None:
    await put(node, "free")
    await put(node, "phi/a")
    await label(node, "phi", "phi/")
    await retain(node, "phi")
    said = await Disposing(node).run()
    assert (await keys(node), said.versions) == (["phi/a"], 1)
    assert "protects 1 other version" in said.remains[0]
    with refused("disposal.nothing"):
        await Disposing(node).run()
    await hold(node, "phi")
    with refused("disposal.held"):
        await Disposing(node).plan(**{"class": "phi"})


@pytest.mark.parametrize("code", ["disposal.incomplete", "disposal.reclassified"])
async def test_there_is_no_certificate_when_a_hold_comes_between(node: ObjectNode, code: str) -> None:
    await label(node, "phi")
    await label(node, "pci", "other/")
    await retain(node, "pci")
    await put(node, "a")
    disposing = Disposing(node)
    await disposing.plan()
    await disposing.steps(0)
    if code == "disposal.incomplete":
        await node.service.lock_version(ADMIN, "bkt", "a", hold=True, deadline=soon())
    else:
        await hold(node, "phi")
    with refused(code):
        await disposing.steps(1)
    assert await keys(node) == ["a"]
    assert not node.meta.view.has_records("class.inventory")


async def with_versions(node: ObjectNode) -> None:
    await node.service.set_versioning(OWNER, "bkt", Versioning.ENABLED, deadline=soon())
    await label(node, "internal", tag=("kind", "contract"))
    await label(node, "phi", tag=("kind", "chart"))


async def test_older_versions_go_with_a_tagged_one_and_later_ones_stay(node: ObjectNode) -> None:
    await with_versions(node)
    for kind in ("", "", "", "contract", "", "contract"):
        await put(node, "a", LARGE, kind=kind)
    for key, kind in (("b", ""), ("b", "contract"), ("b", ""), ("c", "")):
        await put(node, key, LARGE, kind=kind)
    said = await Disposing(node).run(**{"class": "internal"})
    assert (await keys(node), said.versions, said.complete) == (["b", "c"], 8, True)
    assert "A lookup of 8 blocks by ID on 1 device found no fragments." in said.proven


@pytest.mark.parametrize("deleted", [False, True])
@pytest.mark.parametrize("why", ["equally strict", "a lock"])
async def test_version_that_stays_is_not_uncovered(node: ObjectNode, why: str, deleted: bool) -> None:
    await with_versions(node)
    if why == "a lock":
        await retain(node, "phi")
    for kind in ("chart", "", "contract"):
        await put(node, "a", kind=kind)
    if deleted:
        await node.service.delete(OWNER, "bkt", "a", deadline=soon())
    said = await Disposing(node).run(**{} if why == "a lock" else {"class": "internal"})
    assert (await keys(node), said.versions) == (["a!", "a"], 2)
    assert why in said.remains[0].lower()


async def test_certificate_is_not_complete_beyond_the_noted_versions(
    node: ObjectNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dwd.features.compliance.classification.disposal.inventory.VERSIONS_MAX", 2)
    await with_versions(node)
    for key in "ab":
        await put(node, key, LARGE)
        await put(node, key, LARGE, kind="contract")
    said = await Disposing(node).run(**{"class": "internal"})
    assert (await keys(node), said.versions, said.complete) == (["b!", "b"], 3, False)


async def test_there_is_no_certificate_when_a_version_loses_its_tag_meanwhile(node: ObjectNode) -> None:
    await with_versions(node)
    await put(node, "a", kind="contract")
    disposing = Disposing(node)
    await disposing.plan(**{"class": "internal"})
    await disposing.steps(0)
    await node.service.describe(ADMIN, "bkt", "a", lambda old: replace(old, tags={}), deadline=soon())
    with refused("disposal.incomplete"):
        await disposing.steps(1)
    assert await keys(node) == ["a"]


@pytest.mark.parametrize(("prefix", "complete"), [("a/1", False), ("b/", True)])
async def test_certificate_names_a_restore_that_began_meanwhile(
    node: ObjectNode, prefix: str, *, complete: bool
) -> None:
    await put(node, "a/1", LARGE)
    disposing = Disposing(node)
    await disposing.plan(prefix="a/")
    await disposing.steps(0, 1, 2)
    await start_restore(node, bucket="bkt", prefix=prefix)
    await disposing.steps(3)
    found = await disposing.statement()
    assert (found.complete, any("may have brought" in one for one in found.remains)) == (complete, not complete)


async def test_stock_is_not_taken_while_an_earlier_restore_runs(node: ObjectNode) -> None:
    async def give_up(_seconds: float) -> None:
        raise TimeoutError

    await put(node, "a")
    disposing = Disposing(node)
    await disposing.plan()
    disposing.job.id, cast("Any", disposing.job).wait = JobId(await start_restore(node) + 1), give_up
    with pytest.raises(TimeoutError):
        await disposing.steps(0)
    assert "restore" in disposing.job.blockers[0]


async def test_earlier_restore_counts_only_when_it_overwrote_during_the_disposal(node: ObjectNode) -> None:
    await start_restore(node)
    restore = await start_restore(node, overwrite="yes")
    _, listing = Disposing(node).kind._parse_arguments({"bucket": "bkt", "reason": "done"})
    for began, named in ((0, [job_name(restore)]), (2**63 - 1, [])):
        assert [one async for one in find_concurrent_restores(listing, JobId(restore + 1), Stamp(began))] == named


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_disposal_erases_its_keys_from_the_trash_and_no_others(node: ObjectNode, is_deleted: bool) -> None:
    await label(node, "phi", tag=("phi", "1"))
    for key, tags in (("a", {}), ("a", {"phi": "1"}), ("other", {}), ("other", {})):
        await put(node, key, LARGE, **tags)
    if is_deleted:
        await node.service.delete(OWNER, "bkt", "a", deadline=soon())
    said = await Disposing(node).run(**{"class": "phi"})
    assert (said.versions, said.complete) == (2, True)
    assert "A lookup of 2 blocks by ID on 1 device found no fragments." in said.proven
    assert [total.entries for total in await Trash(node.meta, CLOCK).totals("")] == [1]
