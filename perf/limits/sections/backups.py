"""Reaches the limits of backups and runbooks."""

import asyncio
import json
import tempfile
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError

from dwd.base.errors import SafetyRefused
from dwd.features.backup.restore.attempts import AttemptSweeper
from perf.harness.federation import until
from perf.limits.cases import Section, expect, expect_refusal
from perf.limits.store import Store, map_parallel
from tests.support.fakes.dr_node import dr_node
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import OWNER, Site, kinds_of
from tests.support.features.backup import failed_restore

section = Section("Backups and runbooks")


@section.case("Deleted buckets waiting for a continuous backup", store="backups")
def deleted_buckets(store: Store) -> str:
    def use_and_delete(bucket: str) -> None:
        store.s3.create_bucket(Bucket=bucket)
        store.s3.put_object(Bucket=bucket, Key="key", Body=b"x")
        store.s3.delete_object(Bucket=bucket, Key="key")
        store.s3.delete_bucket(Bucket=bucket)

    def is_deleted(bucket: str) -> bool:
        try:
            store.s3.delete_bucket(Bucket=bucket)
        except ClientError as error:
            return "NoSuchBucket" in str(error)
        return True

    (vault := store.folder / "archive").mkdir()
    recipient, count = store.dwctl("backup", "keygen", f"{vault}.key")["recipient"], store.scale(1_000, 50)
    store.dwctl("backup", "repo", "add", "archive", str(vault), "--recipient", recipient)
    store.dwctl("backup", "policy", "set", "continuous", "--repo", "archive", "--continuous")
    store.dwctl("backup", "run", "continuous")
    away = vault.rename(store.folder / "unmounted")
    map_parallel(use_and_delete, (f"{number}-".ljust(63, "b") for number in range(count)))
    if not store.quick:
        expect_refusal(lambda: use_and_delete("another"), "1,000 deleted buckets")
    away.rename(vault)
    store.dwctl("backup", "run", "continuous")
    store.s3.create_bucket(Bucket="afterwards")
    until("the archive has caught up", lambda: is_deleted("afterwards"), 120)
    store.dwctl("backup", "policy", "remove", "continuous", "--yes")  # or it would archive the unrelated requests
    return f"{count:,} buckets"


@section.case("Unfinished restores that can be resumed", "Client deletions that a restore tracks")
def unfinished_restores() -> str:
    async def run(folder: Path) -> None:
        async with dr_node(folder / "node", kinds_of) as node:
            site, keys = Site(node), [f"8/{number}".ljust(1024, "k") for number in range(1_000)]
            await site.objects.create_bucket(OWNER, "photos", deadline=soon())
            await site.add_repository(folder / "vault")
            await asyncio.gather(*(site.put(f"{number}/kept", b"x") for number in range(9)))
            for key in keys:
                await site.put(key, b"x")
            await site.back_up()
            for number in range(9):
                await failed_restore(site, bucket="photos", prefix=f"{number}/")
            for key in keys:
                await site.delete(key)
            await AttemptSweeper(site.parts).work()
            try:
                await site.start(bucket="photos", prefix="0/")
            except SafetyRefused as refusal:
                expect("the refusal names the limit", "last 8" in refusal.message)
            else:
                expect("the ninth restore from the end is refused", False)
            for number in range(1, 9):
                await site.restore(bucket="photos", prefix=f"{number}/")
            expect("the deleted objects", {await site.get(key) for key in keys}, {None})

    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(run(Path(folder)))
    return "8 restores and 1,000 deletions, without a daemon"


def _format_runbook(name: str, steps: list[dict[str, Any]], size: int = 0) -> str:
    source = f"name: {name}\nsummary: A test.\nsteps: {json.dumps(steps)}\n#"
    return source.ljust(size, "c")


@section.case("Runbooks", store="backups")
def runbooks(store: Store) -> str:
    admin, pb = store.admin, store.admin.runbooks_pb

    def put(name: str, steps: list[dict[str, Any]], size: int = 0) -> None:
        admin.change(
            admin.runbooks.PutRunbook, pb.PutRunbookRequest(name=name, source=_format_runbook(name, steps, size))
        )

    def start(name: str) -> Any:
        return admin.change(admin.runbooks.StartRunbook, pb.RunbookOrder(runbook=pb.RunbookChoice(name=name)))

    def finish(job: str) -> Any:
        request = pb.GetRunbookRunRequest(job=job, brief=True)
        until("the run is over", lambda: admin.ask(admin.runbooks.GetRunbookRun, request).over, 120)
        return admin.ask(admin.runbooks.GetRunbookRun, pb.GetRunbookRunRequest(job=job))

    check = {"check": "Admin/ListBuckets"}
    loop = {**check, "for_each": str(list(range(100)))}
    put("longest", [check] * 100, 24 * 1024)
    put("loops", [loop] * 5)
    expect_refusal(lambda: put("longer", [check] * 101), "100 steps")
    expect_refusal(lambda: put("larger", [check], 24 * 1024 + 1), "24")
    map_parallel(lambda number: put(f"short-{number}", [check], 3_600), range(98))
    expect_refusal(lambda: put("another", [check]), "100 runbooks")
    for name, steps in (("longest", 100), ("loops", 500)):
        run = finish(start(name).job)
        expect(f"the run of {name}: {run.outcome}", (run.state, len(run.steps)), ("done", steps))
    return "100 runbooks; 24 KiB, 100 steps, 500 in loops"
