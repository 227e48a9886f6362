"""dwd as a client over 1 Mbit/s, which all its connections share. Each transfer has its own host and link.

The transfers mostly wait, so they run side by side. Their data is stored and checked while the link has no limit.
"""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from dwd.base.units import KIB, MIB
from tests.partitions.hosts import Host
from tests.partitions.results import Result
from tests.support.daemons.clients import client_at, content
from tests.support.daemons.harness import clock, until

SECONDS_MAX = 600
BUCKET = "data"
LARGE = {f"large/{number}": 4 * MIB for number in range(4)}
MIXED = {f"small/{number}": 100 * KIB for number in range(24)} | {f"large/{number}": 2 * MIB for number in range(8)}


def cp_up(near: Host, _far: Host) -> None:
    for key, size in MIXED.items():
        (file := near.root / "files" / key).parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content(key, size))
    _fill(near, BUCKET, {})
    with near.slow_link():
        near.await_dwctl("object", "cp", "-r", str(near.root / "files"), f"dwd://{BUCKET}", from_outside=True)
    _check(near, BUCKET, MIXED)


def cp_down(near: Host, _far: Host) -> None:
    _fill(near, BUCKET, MIXED)
    with near.slow_link():
        near.await_dwctl("object", "cp", "-r", f"dwd://{BUCKET}", str(near.root / "files"), from_outside=True)
    assert all((near.root / "files" / key).read_bytes() == content(key, size) for key, size in MIXED.items())


def import_bucket(near: Host, far: Host) -> None:
    _fill(far, "source", MIXED)
    _fill(near, BUCKET, {})
    _add_remote(near, far)
    with near.slow_link():
        near.await_dwctl("bucket", "import", "s3://source", BUCKET, "--remote", "far", "--yes", "--wait")
    _check(near, BUCKET, MIXED)


def back_up_and_restore(near: Host, far: Host) -> None:
    sizes = dict(list(LARGE.items())[:2])
    _fill(near, BUCKET, sizes)
    _fill(far, "vault", {})
    _add_remote(near, far)
    recipient = near.dwctl("backup", "keygen", str(near.root / "key")).good().json["recipient"]
    with near.slow_link():
        near.await_dwctl("backup", "repo", "add", "vault", "far:vault/a", "--recipient", recipient)
        near.await_dwctl("backup", "policy", "set", "all", "--repo", "vault")
        near.await_dwctl("backup", "run", "all")
        near.await_dwctl("restore", "vault", "--bucket", BUCKET, "--to-bucket", "restored", "--yes")
    _check(near, "restored", sizes)


def tier_and_recall(near: Host, far: Host) -> None:
    sizes = {"cold": 4 * MIB}
    _fill(far, "tier", {})
    _add_remote(near, far)
    near.await_dwctl("storage-class", "set", "GLACIER", "--remote", "far/tier/a")
    _fill(near, BUCKET, sizes, StorageClass="GLACIER")
    with near.slow_link(far):
        _await_objects(far, "tier", 1)
        time.sleep(5)  # the block's row changes after its upload
        _check(near, BUCKET, sizes)
        _s3(near).restore_object(Bucket=BUCKET, Key="cold", RestoreRequest={"Days": 1})
        _await_objects(far, "tier", 0)
    _check(near, BUCKET, sizes)


def replicate_and_read_through(near: Host, other: Host) -> None:
    near.dwctl("region", "init", "eu", "--endpoint", near.regions, "--yes").good()
    (token := other.root / "token").write_text(near.dwctl("region", "invite", "us").good().json["token"])
    other.dwctl("region", "join", "--token-file", str(token), "--endpoint", other.regions, "--yes").good()
    other.s3_settings = near.s3_settings
    _fill(near, BUCKET, {})
    near.dwctl("geo", "bucket", BUCKET, "--read-through").good()
    near.await_dwctl("geo", "sync", "--wait")
    with other.slow_link(near):
        for key, size in LARGE.items():
            _s3(near).put_object(Bucket=BUCKET, Key=key, Body=content(key, size))
        _check(other, BUCKET, dict(list(LARGE.items())[-1:]))
        _await_objects(other, BUCKET, len(LARGE))
    _check(other, BUCKET, LARGE)


TRANSFERS = {
    "slow cp up": cp_up,
    "slow cp down": cp_down,
    "slow import": import_bucket,
    "slow backup": back_up_and_restore,
    "slow tier": tier_and_recall,
    "slow regions": replicate_and_read_through,
}


def play(root: Path, only: list[str]) -> Iterator[Result]:
    if not (names := [name for name in only or TRANSFERS if name in TRANSFERS]):
        return
    with ExitStack() as stack, ThreadPoolExecutor(len(names)) as threads:
        numbers = iter(range(1, 100))

        def start_host() -> Host:
            host = Host(root, f"slow{(number := next(numbers))}", f"10.77.9.{number}", stack)
            host.init()
            host.start()
            until("the node serves", partial(host.passes, "ready"), seconds=120)
            return host

        far = start_host()
        runs = [threads.submit(_run, name, start_host(), start_host() if "regions" in name else far) for name in names]
        yield from (run.result() for run in as_completed(runs))


def _run(name: str, near: Host, far: Host) -> Result:
    began, wrong = clock.monotonic(), ()
    try:
        TRANSFERS[name](near, far)
    except Exception as error:  # noqa: BLE001 - it is reported, and the other transfers go on
        wrong = (repr(error),)
    return Result(fault=name, seen=f"{clock.monotonic() - began:.0f} s on {near.name}", wrong=wrong)


def _s3(host: Host):
    return client_at(host.s3_settings(), f"http://{host.s3}", read_seconds=SECONDS_MAX)


def _fill(host: Host, bucket: str, sizes: dict[str, int], **options: str) -> None:
    client = _s3(host)
    client.create_bucket(Bucket=bucket)
    for key, size in sizes.items():
        client.put_object(Bucket=bucket, Key=key, Body=content(key, size), **options)


def _check(host: Host, bucket: str, sizes: dict[str, int]) -> None:
    client = _s3(host)
    for key, size in sizes.items():
        assert client.get_object(Bucket=bucket, Key=key)["Body"].read() == content(key, size), key


def _await_objects(host: Host, bucket: str, count: int) -> None:
    client, deadline = _s3(host), clock.monotonic() + SECONDS_MAX
    while client.list_objects_v2(Bucket=bucket)["KeyCount"] != count:
        assert clock.monotonic() < deadline, f"{bucket} never had {count} objects"
        time.sleep(2)


def _add_remote(near: Host, far: Host) -> None:
    keys = far.s3_settings()
    (secret := near.root / "secret").write_text(keys["secret_key"])
    place = ("--endpoint", f"http://{far.s3}", "--region", keys["region"])
    near.await_dwctl("remote", "add", "far", *place, "--access-key", keys["access_key"], "--secret-file", str(secret))
