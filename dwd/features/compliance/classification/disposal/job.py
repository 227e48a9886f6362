"""The job `class.dispose`, which permanently deletes data, verifies the deletion, and issues a signed certificate.

Invariants:
* data under an object lock, a retention or a legal hold is never deleted;
* no certificate is issued while a shard still lists a version that the job must delete;
* the certificate lists every other place where the data may remain, such as backups;
* if an older version must be kept, deleting the newer versions never makes it the key's current version.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial

from dwd.base import subjects
from dwd.base.errors import Conflict, NotFound, SafetyRefused, Unavailable
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.formats.classification import Classification
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, JobId, Stamp, job_name, stamp_ms
from dwd.base.json_form import from_json, to_json
from dwd.base.units import counted, format_instant
from dwd.base.versions import CURRENT, Versioning
from dwd.blocks.devices.purges import Purging
from dwd.blocks.healing.bundle_worker import BundleRewriter
from dwd.blocks.healing.recount import Recount
from dwd.blocks.placement.topology import Topology
from dwd.features.audit.recording.ports import AuditLog
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.restore.core.spec import KIND as RESTORE_KIND
from dwd.features.backup.restore.core.spec import parse_spec
from dwd.features.compliance.classification.disposal import proof
from dwd.features.compliance.classification.disposal.arguments import KIND, Disposal, parse_disposal
from dwd.features.compliance.classification.disposal.certificates import Certificates, Signer, Statement, certify
from dwd.features.compliance.classification.disposal.inventory import Inventory, Stock
from dwd.features.compliance.classification.disposal.trash import TrashEraser
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.queries import NEWEST, GetJob, ListJobs
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import DeleteVersions, NamedVersion
from dwd.meta.jobs.kinds import JobPlan, RunningJob
from dwd.objects.bulk_delete import erasure
from dwd.objects.bulk_delete.core.progress import Phase, Progress
from dwd.objects.bulk_delete.job import require_bulk_deletable
from dwd.objects.bulk_delete.listing import Listing, Page
from dwd.objects.bulk_delete.walk import Walk, read_latest_shard_time, wait_for_older_objects
from dwd.objects.class_retention import classification_of
from dwd.objects.context import Context, collect_yielding
from dwd.objects.removed_regions import list_regions_without
from dwd.runtime.concurrency import for_each_concurrent

STEPS = ("take stock", "delete", "rewrite and collect blocks", "compact and certify")
MARKERS_AT_ONCE = 16


@frozen
class DisposalKind:
    """The job that permanently deletes data and certifies the deletion.

    `backups` takes a scope and a time, and describes the backups that may hold data written there since then.
    """

    cluster: ClusterId
    objects: Context
    rewriter: BundleRewriter
    recount: Recount
    purging: Purging
    topology: Topology
    signer: Signer
    audit: AuditLog
    backups: Callable[[Scope, Stamp], Awaitable[Sequence[str]]]
    name: str = KIND

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to override
        """Plans the disposal. Raises SafetyRefused disposal.held, and the errors of the jobs that empty buckets."""
        disposal, listing = self._parse_arguments(arguments)
        bucket = await listing.bucket()
        require_bulk_deletable(listing.meta.view, bucket)
        require_no_hold(disposal, classification := classification_of(listing.meta.view, bucket))
        by_tags = disposal.depends_on_tags(classification)
        return JobPlan(
            steps=STEPS,
            lines=(
                f"permanently delete {disposal.description}, including all versions, trash and incomplete uploads",
                *(
                    ("also delete older versions of those keys, unless they have another equally strict class",)
                    if by_tags
                    else ()
                ),
                "keep data that is under a lock or retention, and data written after the job starts",
                "rewrite the bucket's bundles that contain deleted data, and wait for garbage collection of the blocks",
                "if the data was stored in blocks, wait three minutes so that no running repair can rewrite it",
                "scan all volumes on every device, compact those that contain deleted data, then sign a certificate",
            ),
            warnings=("the data is also deleted in the bucket's other regions", *self._warn_of_left_copies(bucket.name))
            if listing.meta.view.federation()
            else (),
            unit="versions",
            details=str(bucket.created).encode(),
        )

    async def run(self, job: RunningJob) -> None:
        """Runs the job's current step.

        Raises Conflict disposal.nothing, disposal.incomplete, disposal.reclassified or emptying.another_bucket.
        """
        disposal, listing = self._parse_arguments(job.arguments)
        stock = Stock(job, listing, disposal)
        try:
            await (self._build_inventory, self._delete, self._collect_garbage, self._certify)[job.step](job, stock)
        except (Conflict, NotFound) as error:
            if error.code.startswith(("disposal.", "emptying.", "objects.no_such_bucket")):
                await stock.clear()  # the job fails, so nobody else would
            raise

    async def verify(self, job: RunningJob) -> None:
        """Removes the job's inventory, and concludes the job with a summary of its certificate."""
        certificate = await self._certificates().require(job_name(job.id))
        statement = from_json(Statement, certificate.file)
        await self.cancelled(job)
        rest = "" if statement.complete else "; traces remain in this region"
        job.conclude(f"disposed of {counted(statement.versions, 'version')}{rest}; certificate {certificate.job}")

    async def cancelled(self, job: RunningJob) -> None:
        """Removes the job's inventory records when the job is cancelled or done. Deleted data stays deleted."""
        disposal, listing = self._parse_arguments(job.arguments)
        await Stock(job, listing, disposal).clear()

    async def _build_inventory(self, job: RunningJob, stock: Stock) -> None:
        disposal, listing = self._parse_arguments(job.arguments)
        if job.cursor:
            inventory = from_json(Inventory, job.cursor)
        else:
            await self._require_bucket(job, listing)  # refreshes this node's copy of the classes
            until = await read_latest_shard_time(job, listing)
            inventory = Inventory(
                until=until, as_of_ms=listing.clock.unix_ms(), classes=stock.classification_digest(), named=True
            )
            await job.report(cursor=to_json(inventory))
        await wait_for_older_objects(job, listing)
        more = True
        while more:
            page = await listing.page(await self._require_bucket(job, listing), inventory.key, inventory.version)
            inventory, more = await stock.add(inventory, page), page.more
            await job.report(done=inventory.versions, cursor=to_json(inventory) if more else None)
        if not (inventory.versions or await TrashEraser(job, listing, stock).has_selected(inventory)):
            reason = (
                f"all of it must be retained ({counted(inventory.kept, 'version')})"
                if inventory.kept
                else "no matching objects exist"
            )
            message = f"cannot dispose of {disposal.description}: {reason}"
            raise Conflict("disposal.nothing", message, hint="see `dwctl compliance classes`")
        await stock.keep(inventory)

    async def _delete(self, job: RunningJob, stock: Stock) -> None:
        (_, listing), inventory = self._parse_arguments(job.arguments), await _require_inventory(stock)
        await stock.load()
        if not job.cursor:
            if inventory.kept or inventory.stricter or inventory.unnoted:
                await self._add_delete_markers(job, stock, inventory)
            begun = Progress(until=inventory.until, phase=Phase.UPLOADS)
            await job.report(total=inventory.versions, cursor=to_json(begun), flush=True)
        await Walk(job, listing, created=int(job.plan.details), chosen=partial(stock.should_delete, inventory)).run()
        await TrashEraser(job, listing, stock).erase(inventory)
        key, version, more, left = "", 0, True, 0
        while more:
            page = await listing.page(await self._require_bucket(job, listing), key, version)
            rows = await stock.select_versions(inventory, page)
            key, version, more, left = page.key, page.version, page.more, left + len(rows)
            if left > inventory.kept or any(stock.should_delete(inventory, row) for row in rows):
                message = (
                    "some versions in the inventory were not deleted because they were locked while the job was running"
                )
                raise Conflict(
                    "disposal.incomplete", message, hint="run the job again for the data that can be deleted"
                )
            if any(
                await collect_yielding(stock.is_recorded(row) and not stock.covers(inventory, row) for row in page.rows)
            ):
                message = (
                    "some versions in the inventory were not deleted because their tags changed while the job was "
                    "running"
                )
                raise Conflict("disposal.incomplete", message, hint="tag them again, then rerun the job")

    async def _add_delete_markers(self, job: RunningJob, stock: Stock, inventory: Inventory) -> None:
        """Adds a delete marker wherever deleting the current version would expose a retained one."""
        _, listing = self._parse_arguments(job.arguments)
        page, going = Page(rows=(), more=True, key=""), ""
        while page.more:
            bucket = await self._require_bucket(job, listing)
            page, keys = await listing.page(bucket, page.key, page.version), list[str]()
            for row, goes in zip(
                page.rows, await collect_yielding(stock.should_delete(inventory, r) for r in page.rows), strict=True
            ):
                if goes and row.latest:
                    going = row.key
                elif not goes and row.key == going:
                    keys, going = keys if row.marker else [*keys, row.key], ""
            await for_each_concurrent(
                keys, partial(_put_delete_marker, job, listing, bucket, inventory.until), at_once=MARKERS_AT_ONCE
            )
            await job.report()

    async def _collect_garbage(self, job: RunningJob, stock: Stock) -> None:
        """Rewrites blocks shared by small objects to drop the deleted data, and waits for garbage collection.

        It repeats both steps until the number of referenced blocks and the set of shards stop changing. One round may
        miss bytes if a copy of an object is deleted meanwhile, or if a shard splits or merges.
        """
        (_, listing), inventory = self._parse_arguments(job.arguments), await _require_inventory(stock)
        owners = (listing.spec.bucket, *inventory.lenders)
        before = None
        while True:
            await erasure.wait_for_block_release(job, listing, owners)
            copied = await stock.count_referenced_blocks(owners)
            await listing.meta.refresh_view(deadline=listing.soon())
            if (now := (copied, erasure.shards_of(listing, owners))) == before:
                break
            before = now
            await erasure.rewrite_bundles(job, listing, self.rewriter, owners)
            await erasure.wait_for_collector(job, listing, owners, self.objects.pins.ask_cluster)
        if inventory.blocks:
            await erasure.wait_for_repairs(job)
        await stock.keep(replace(inventory, bundles_rewritten=inventory.named, copied=copied))

    async def _purge(self, job: RunningJob, stock: Stock, inventory: Inventory) -> proof.Traces:
        """Makes the devices erase the deleted data, and returns the traces of it that remain.

        The search for traces runs only once, before the purge, and its result is saved in the job's cursor. The reason
        is that a purge misses data that is deleted after the purge began. A later search would find no reference to
        such data, and would wrongly report it as erased.
        """
        _, listing = self._parse_arguments(job.arguments)
        if job.cursor:
            traces = from_json(proof.Traces, job.cursor)
        else:
            traces = await proof.find_traces(listing, self.recount, self.topology, stock, inventory)
            await job.report(cursor=to_json(traces), flush=True)
        devices, owners = set(self.topology.devices()), (listing.spec.bucket, *inventory.lenders)
        unable, with_orphans = await erasure.purge_devices(
            job, listing, self.purging, self.topology, devices - traces.silent, owners
        )
        return replace(traces, unpurged=unable, with_orphans=with_orphans)

    async def _certify(self, job: RunningJob, stock: Stock) -> None:
        (disposal, listing), inventory = self._parse_arguments(job.arguments), await _require_inventory(stock)
        traces, place = await self._purge(job, stock, inventory), disposal.place
        backups = await self.backups(Scope(bucket=place.bucket, prefix=place.prefix), inventory.oldest or Stamp(0))
        remains = proof.describe_remaining(
            inventory,
            traces,
            backups=backups,
            regions=self._list_other_regions(place.bucket),
            left_out=list_regions_without(listing.meta.view, place.bucket),
        )
        restores = [name async for name in find_concurrent_restores(listing, job.id, inventory.until)]
        row, now = (await listing.meta.read(GetJob(job=job.id), deadline=listing.soon())).job, listing.clock.unix_ms()
        statement = Statement(
            cluster=self.cluster,
            job=job_name(job.id),
            requested_by=row.asked_by if row else "",
            reason=disposal.reason,
            bucket=disposal.place.bucket,
            prefix=disposal.place.prefix,
            data_class=disposal.data_class or "",
            written_until=format_instant(stamp_ms(inventory.until)),
            issued=format_instant(now),
            versions=inventory.versions,
            size=inventory.size,
            inventory=inventory.digest.hex(),
            complete=proof.is_complete(inventory, traces) and not restores,
            proven=tuple(proof.describe_erased(inventory, traces)),
            remains=(*(f"Restore {name} may have brought versions back." for name in restores), *remains),
        )
        await self._certificates().keep(await certify(statement, self.signer, now), job.fence)
        await self._record_disposal(
            job, statement, f"{counted(statement.versions, 'version')} of {disposal.description}"
        )

    async def _record_disposal(self, job: RunningJob, statement: Statement, what: str) -> None:
        self.audit.note(
            AuditEvent(
                at_ms=self.objects.clock.unix_ms(),
                kind=Kind.SYSTEM,
                outcome=Outcome.OK,
                action="compliance:DataDisposed",
                user=statement.requested_by,
                bucket=statement.bucket,
                target=statement.prefix,
                detail=f"{what}; certificate {statement.job}, inventory {statement.inventory}",
            )
        )
        about = (subjects.bucket(statement.bucket),)
        await job.record(RecordEvent(kind="class.disposed", text=f"The job disposed of {what}", about=about))

    async def _require_bucket(self, job: RunningJob, listing: Listing) -> BucketRow:
        return await listing.require_same_bucket(int(job.plan.details))

    def _warn_of_left_copies(self, bucket: str) -> list[str]:
        return proof.describe_left_copies(list_regions_without(self.objects.meta.view, bucket))

    def _list_other_regions(self, bucket: str) -> list[str]:
        view = self.objects.meta.view
        federation = view.federation()
        if federation is None or not view.shared_bucket_id(bucket):
            return []
        return [region.name for region in federation.charter.members() if region.number != federation.own.number]

    def _certificates(self) -> Certificates:
        return Certificates(self.objects.meta, self.objects.clock)

    def _parse_arguments(self, arguments: Mapping[str, str]) -> tuple[Disposal, Listing]:
        disposal = parse_disposal(arguments)
        return disposal, Listing(meta=self.objects.meta, clock=self.objects.clock, spec=disposal.place)


def require_no_hold(disposal: Disposal, classification: Classification) -> None:
    """Raises SafetyRefused disposal.held if the data class to dispose of is under a legal hold."""
    if disposal.data_class and (hold := classification.find_hold(frozenset({disposal.data_class}))):
        message = f"{disposal.description} is under legal hold {hold.name}"
        raise SafetyRefused("disposal.held", message, hint=f"run `dwctl compliance hold release {hold.name}` first")


async def _put_delete_marker(job: RunningJob, listing: Listing, bucket: BucketRow, until: Stamp, key: str) -> None:
    """Adds a delete marker as a new version, so that it overwrites no version even if versioning is suspended."""
    named = (NamedVersion(key=key, version=CURRENT),)
    command = DeleteVersions(
        bucket=bucket.name, bucket_epoch=bucket.epoch, until=until, marking=Versioning.ENABLED, versions=named
    )
    try:
        await job.shard(listing.meta.view.group_of(bucket.name, key), command)
    except Conflict as error:
        if error.code == "meta.bucket_stale":
            raise Unavailable(error.code, error.message) from error
        raise


async def _require_inventory(stock: Stock) -> Inventory:
    if (inventory := await stock.find()) is None:
        message = "an earlier runner aborted the job and removed its inventory"
        raise Conflict("disposal.incomplete", message, hint="run the job again for the remaining data")
    return inventory


async def find_concurrent_restores(listing: Listing, disposal: JobId, began: Stamp) -> AsyncIterator[str]:
    """Yields the names of the restore jobs that may have brought back data that a disposal has deleted.

    These are the restores into an overlapping bucket and prefix that started after the disposal. An earlier restore
    counts only if it uses `--overwrite` and was still running when the disposal began. That option writes copies that
    count as new data, so the disposal does not delete them. Other earlier restores do no harm, because the disposal
    waits for them.
    """
    place, before, more = listing.spec, NEWEST, True
    while more:
        page = await listing.meta.read(ListJobs(kind=RESTORE_KIND, over=True, before=before), deadline=listing.soon())
        for row in page.jobs:
            spec, before = parse_spec({argument.name: argument.value for argument in row.arguments}), row.job
            narrower = max(place.prefix, spec.target.prefix, key=len)
            overlaps = narrower.startswith(place.prefix) and spec.target.covers(place.bucket, narrower)
            if overlaps and (row.job > disposal or (spec.overwrite and row.updated > began)):
                yield job_name(row.job)
        more = page.more
