"""Lost blocks keep their layout in use, while later layouts retire and the shards' fences pass it."""

import json
import os
from contextlib import ExitStack

import pytest

from dwd.base.units import KIB, MIB
from tests.support.daemons.disk_store import DiskStore
from tests.support.daemons.harness import until

pytestmark = [pytest.mark.campaign, pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount disks")]
BUCKET = "kept"


def list_live_epochs(store):
    return sorted(e["epoch"] for e in store.node.dwctl("layout", "show").good().json["epochs"] if not e["retired"])


def add_disk(store):
    newest = list_live_epochs(store)[-1]
    store.daemon.end()
    store.add_disk()
    store.start()
    until("the new disk has a layout", lambda: list_live_epochs(store)[-1] > newest)


def test_layouts_retire_around_lost_blocks_whose_objects_can_still_be_changed(tmp_path):
    with ExitStack() as stack:
        store = DiskStore(tmp_path, stack, disks=3, with_processes=True, blocks="layout_retire_seconds = 2.0\n")
        s3, dwctl = store.s3, store.node.dwctl
        dwctl("bucket", "create", BUCKET, "--profile", "replica-2").good()
        for number in range(24):
            store.put(BUCKET, f"m{number}", os.urandom(1100 * KIB))
        store.back_up()
        uploads = [s3.create_multipart_upload(Bucket=BUCKET, Key=f"u{number}") for number in range(12)]
        uploads = [{name: upload[name] for name in ("Bucket", "Key", "UploadId")} for upload in uploads]
        etags = [s3.upload_part(**upload, PartNumber=1, Body=os.urandom(MIB))["ETag"] for upload in uploads]
        kept = list_live_epochs(store)[-1]

        store.destroy_disks(store.disks[:2])
        store.replace_failed_disks()
        add_disk(store)
        add_disk(store)
        until("only the lost blocks keep a layout", lambda: len(list_live_epochs(store)) == 2, seconds=120)
        oldest, newest = list_live_epochs(store)
        assert oldest == kept <= newest - 3
        (listed := tmp_path / "damaged.jsonl").write_text(dwctl("heal", "damaged").exits(1).out)
        lost = [json.loads(line)["key"] for line in listed.read_text().splitlines()]
        assert set(lost) == {key for _, key, _ in store.find_failing_reads()} != set()

        dwctl("shard", "split", "1", "--at", f"{BUCKET}/l", "--yes").good()
        for upload, etag in zip(uploads, etags, strict=True):
            s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
        s3.copy_object(Bucket=BUCKET, Key="z", CopySource={"Bucket": BUCKET, "Key": lost[0]})  # shares its block
        s3.delete_object(Bucket=BUCKET, Key="z")
        dwctl("job", "start", "trash.restore", f"bucket={BUCKET}", "--yes").good()
        s3.head_object(Bucket=BUCKET, Key="z")
        dwctl("shard", "merge", "2", "--yes").good()
        assert list_live_epochs(store) == [kept, newest]

        dwctl("restore", "vault", "--only", str(listed), "--yes").good()
        store.put(BUCKET, "new", os.urandom(1100 * KIB))
        assert store.find_failing_reads() == set()
