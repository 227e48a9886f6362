"""One real node with several small disks, a backup repository, and objects of every kind."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from random import Random  # noqa: TID251 - the seed decides
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from dwd.base.units import KIB, MIB
from dwd.blocks.devices.marker import MARKER
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import empty, until
from tests.support.daemons.install import Node

Name = tuple[str, str, str]
"""A bucket, a key and a version ID."""
PART_BYTES = 5 * MIB
SMALL_OBJECTS = 16
QUICK_LAYOUTS = "[blocks]\nlayout_settle_seconds = 0.2\n"
PROCESSES = "device_processes = true\n[gateway]\nworkers = 1\n"


class DiskStore:
    """`written` has the content of every version. Only root can have `mounts`, which makes the disks distinct."""

    def __init__(
        self,
        root: Path,
        stack: ExitStack,
        *,
        disks: int,
        mounts: bool = True,
        with_processes: bool = False,
        blocks: str = "",
    ) -> None:
        self.root, self.node, self._stack, self._mounts = root, Node(root), stack, mounts
        self._settings = QUICK_LAYOUTS + blocks + (PROCESSES if with_processes else "")
        self.disks: list[Path] = []
        self.written: dict[Name, bytes] = {}
        for _ in range(disks):
            self.add_disk()
        self.node.init()
        self.start()
        self.s3 = client_at(self.node.s3_settings(), f"http://{self.node.s3}")

    def add_disk(self) -> None:
        """Configures another disk, which the node uses from its next start."""
        (disk := self.root / f"disk{len(self.disks)}").mkdir()
        if self._mounts:
            subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4g", "tmpfs", disk], check=True)
            self._stack.callback(subprocess.run, ["umount", "--lazy", disk], check=True)
        self.disks.append(disk)
        self.node.configure(self._settings + "".join(f'[[device]]\npath = "{each}"\n' for each in self.disks))

    def start(self) -> None:
        self.daemon = self._stack.enter_context(self.node.daemon())
        self.node.wait_ready(self.daemon)
        until("every disk is in service", lambda: len(self._list_devices("active")) == len(self.disks))
        self.node.dwctl("wait", "layout=ready").good()

    def find_device(self, disk: Path) -> str:
        return self._list_devices("active")[str(disk)]

    def destroy_disks(self, disks: list[Path]) -> None:
        """Empties the disks under the running node."""
        for disk in disks:
            empty(disk)
        until("the node has noticed", lambda: len(self._list_devices("failed")) == len(disks))

    def replace_failed_disks(self) -> None:
        """Follows the manual: retires the failed devices, and starts the node with the empty disks."""
        if failed := self._list_devices("failed"):
            for device in failed.values():
                self.node.dwctl("device", "retire", device, "--force", "--yes").good()
            self.daemon.end()
            for disk in map(Path, failed):
                if not (disk / MARKER).exists():  # the running node may have made a new device of it already
                    empty(disk)
            self.start()

    def put(self, bucket: str, key: str, body: bytes) -> Name:
        return self._remember(bucket, key, self.s3.put_object(Bucket=bucket, Key=key, Body=body), body)

    def fill(self, bucket: str, profile: str, rng: Random, *, is_versioned: bool) -> None:
        """Creates a bucket with inline, bundled, large and multipart objects, and copies that share their blocks."""
        self.node.dwctl("bucket", "create", bucket, "--profile", profile).good()
        if is_versioned:
            self.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        for number, size in enumerate((0, 300, 1100 * KIB, 1200 * KIB)):
            for _ in range(2 if is_versioned else 1):
                self.put(bucket, f"alone/é {number}", rng.randbytes(size))
        small = {f"small/{number}": rng.randbytes(rng.randint(20, 90) * KIB) for number in range(SMALL_OBJECTS)}
        with ThreadPoolExecutor(SMALL_OBJECTS) as pool:

            def put_together() -> bool:
                list(pool.map(lambda key: self.put(bucket, key, small[key]), small))
                shares = (self.node.dwctl("object", "neighbours", bucket, key).good() for key in list(small)[-2:])
                return any(ran.json["neighbours"] for ran in shares)

            until("objects share a bundle", put_together)
        whole = self._put_in_parts(bucket, "parts", [rng.randbytes(PART_BYTES), rng.randbytes(70 * KIB)])
        start = rng.randrange(PART_BYTES - MIB)
        self._put_in_parts(bucket, "excerpt", [(whole, start, start + rng.randint(100 * KIB, MIB))])
        for number, source in enumerate([whole, *rng.sample(sorted(n for n in self.written if n[0] == bucket), 5)]):
            reply = self.s3.copy_object(Bucket=bucket, Key=f"copy/{number}", CopySource=_describe(source))
            self._remember(bucket, f"copy/{number}", reply, self.written[source])
        if is_versioned:
            self.s3.delete_object(Bucket=bucket, Key="alone/é 2")

    def back_up(self) -> None:
        (repo := self.root / "repo").mkdir()
        recipient = self.node.dwctl("backup", "keygen", str(self.root / "key")).good().json["recipient"]
        self.node.dwctl("backup", "repo", "add", "vault", str(repo), "--recipient", recipient).good()
        self.node.dwctl("backup", "policy", "set", "all", "--repo", "vault").good()
        self.node.dwctl("backup", "run", "all").good()

    def list_damaged(self, *options: str) -> set[Name]:
        lines = map(json.loads, self.node.dwctl("heal", "damaged", *options).exits(0, 1).out.splitlines())
        return {(line["bucket"], line["key"], line["version"]) for line in lines}

    def list_latest(self) -> set[Name]:
        """Returns the latest version or delete marker of each key."""
        return {
            (bucket, entry["Key"], entry["VersionId"])
            for bucket in {name[0] for name in self.written}
            for page in [self.s3.list_object_versions(Bucket=bucket)]
            for entry in (*page["Versions"], *page.get("DeleteMarkers", ()))
            if entry["IsLatest"]
        }

    def find_failing_reads(self) -> set[Name]:
        """Reads every version. Those that can be read must be right."""

        def fails(name: Name) -> bool:
            try:
                body = self.s3.get_object(**_describe(name))["Body"].read()
            except BotoCoreError, ClientError:
                return True
            assert body == self.written[name], name
            return False

        with ThreadPoolExecutor(len(self.written)) as pool:
            return {name for name, failed in zip(self.written, pool.map(fails, self.written), strict=True) if failed}

    def _put_in_parts(self, bucket: str, key: str, parts: list[bytes | tuple[Name, int, int]]) -> Name:
        """Uploads bytes, or copies a range of a version, for each part."""
        upload = {"Bucket": bucket, "Key": key}
        upload["UploadId"] = self.s3.create_multipart_upload(**upload)["UploadId"]
        done, body = [], b""
        for number, part in enumerate(parts, 1):
            if isinstance(part, bytes):
                reply, body = self.s3.upload_part(**upload, PartNumber=number, Body=part), body + part
            else:
                source, start, end = part
                copied = {"CopySource": _describe(source), "CopySourceRange": f"bytes={start}-{end - 1}"}
                reply = self.s3.upload_part_copy(**upload, PartNumber=number, **copied)["CopyPartResult"]
                body += self.written[source][start:end]
            done.append({"PartNumber": number, "ETag": reply["ETag"]})
        reply = self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": done})
        return self._remember(bucket, key, reply, body)

    def _remember(self, bucket: str, key: str, reply: Any, body: bytes) -> Name:
        name = (bucket, key, reply.get("VersionId", "null"))
        self.written[name] = body
        return name

    def _list_devices(self, state: str) -> dict[str, str]:
        devices = self.node.dwctl("device", "list").good().json["devices"]
        return {device["path"] or device["id"]: device["id"] for device in devices if device["state"] == state}


def _describe(name: Name) -> dict[str, str]:
    return dict(zip(("Bucket", "Key", "VersionId"), name, strict=True))
