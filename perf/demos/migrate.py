"""`make demo-migrate`: moves a MinIO server under a running application, which changes only its address.

Exits 0 only if every version that the application was told of has its ID, its bytes and its lock in dwd, and the
application's policy still holds. Needs `minio` and `mc` on PATH.
"""

import json
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError

from perf.demos.terminal import console, content, show
from perf.harness.cluster import Cluster, Store, dwctl
from perf.harness.federation import until
from perf.peers.minio import SingleMinIO

BUCKET, USER, SECRET = "invoices", "billing", "billing-secret"
POLICY = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Action": ["s3:*"], "Resource": [f"arn:aws:s3:::{BUCKET}/*"]}],
}
KEYS, VERSIONS_A_STAGE, PAUSE_SECONDS = 20, 60, 0.03


class Application:
    """Writes new versions of a few keys, and remembers the seed of each version's content."""

    def __init__(self) -> None:
        self.written: dict[tuple[str, str], str] = {}
        self._numbers = count()

    @staticmethod
    def client(endpoint: str) -> Any:
        store = Store()
        store.s3 = {"endpoint": endpoint, "access_key": USER, "secret_key": SECRET, "region": "us-east-1"}
        return store.client()

    @contextmanager
    def running(self, endpoint: str) -> Iterator[None]:
        """Fails the demo if a single write is refused."""
        stop, s3, goal = threading.Event(), self.client(endpoint), len(self.written) + VERSIONS_A_STAGE

        def write() -> None:
            while not stop.wait(PAUSE_SECONDS):
                number = next(self._numbers)
                key, seed = f"2026/{number % KEYS}.pdf", str(number)
                self.written[key, s3.put_object(Bucket=BUCKET, Key=key, Body=content(seed))["VersionId"]] = seed

        with ThreadPoolExecutor(1) as pool:
            writing = pool.submit(write)
            try:
                until("the application has written", lambda: len(self.written) >= goal or writing.done())
                yield
            finally:
                stop.set()
            writing.result()

    def faults(self, endpoint: str) -> Iterator[str]:
        s3 = self.client(endpoint)
        for (key, version), seed in self.written.items():
            got = s3.get_object(Bucket=BUCKET, Key=key, VersionId=version)
            if (got["VersionId"], got["Body"].read(), got.get("ObjectLockMode")) != (
                version,
                content(seed),
                "COMPLIANCE",
            ):
                yield f"{key} differs in version {version}"
        key, version = next(iter(self.written))
        for what, call, named in (
            ("delete a locked version", s3.delete_object, {"Bucket": BUCKET, "Key": key, "VersionId": version}),
            ("list another bucket", s3.list_objects_v2, {"Bucket": "payroll"}),
        ):
            try:
                call(**named)
            except ClientError as error:
                console.print(f"The application may not {what}: {error.response['Error']['Code']}")
            else:
                yield f"the application can {what}"


def prepare(minio: SingleMinIO) -> None:
    minio.add_policy("invoices", json.dumps(POLICY))
    for command in (
        f"mb --with-lock old/{BUCKET}",
        f"retention set --default compliance 30d old/{BUCKET}",
        "mb old/payroll",
        f"admin user add old {USER} {SECRET}",
        f"admin policy attach old invoices --user {USER}",
    ):
        console.print(f"$ mc {command}", style="cyan")
        _ = minio.mc(*command.split())


def main() -> None:
    if not SingleMinIO.installed():
        sys.exit("this demo needs minio and mc on PATH: install conda-forge's minio-server and minio-client")
    with tempfile.TemporaryDirectory(prefix="dwd-demo-") as scratch, ExitStack() as ending:
        minio, application, folder = SingleMinIO(Path(scratch, "minio")), Application(), Path(scratch, "dwd")
        ending.callback(minio.down)
        console.rule("MinIO has a user, a policy, and a versioned, locked bucket")
        minio.up()
        prepare(minio)
        cluster = Cluster.up(folder, nodes=3, profile="auto")
        ending.callback(cluster.down)
        arguments, keys = minio.as_remote()
        _ = dwctl(folder, *arguments, environment=keys)
        command = f"migrate minio {' '.join(minio.export())} --remote minio --yes"
        with application.running(minio.s3["endpoint"]):
            console.rule("It is copied while the application writes to it")
            show(folder, command)
        console.rule("The application stops, the rest is verified, and it starts with the new address")
        began = time.monotonic()
        show(folder, f"{command} --finish")
        paused, in_minio = time.monotonic() - began, len(application.written)
        minio.down()
        with application.running(cluster.s3["endpoint"]):
            console.print(f"\nMinIO is gone. The application paused for {paused:.1f} s, and writes to dwd.")
        if faults := list(application.faults(cluster.s3["endpoint"])):
            sys.exit("\n".join(faults))
        console.print(
            f"All {len(application.written)} versions have their IDs, bytes and locks; {in_minio} came from MinIO."
        )


if __name__ == "__main__":
    main()
