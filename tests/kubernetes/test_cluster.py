"""The chart's pods as real daemons: they found a cluster, join it, and upgrade it through the real controller."""

import itertools
import json
import shutil
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.config import Config

from dwd.base.releases import THIS
from tests.kubernetes.control_plane import PROGRAMS, ControlPlane, eventually, needs
from tests.kubernetes.installed import Installed, installed
from tests.kubernetes.kubelet import is_ready

pytestmark = [
    pytest.mark.campaign,
    pytest.mark.integration,
    needs(*PROGRAMS),
    pytest.mark.filterwarnings("ignore:Unverified HTTPS"),
]
ROOT = Path(__file__).parents[2]
OLD, NEW, CRASHING = (str(replace(THIS, patch=THIS.patch + more)) for more in range(3))
CONTENT = bytes(range(256)) * 4_096
WAIVED = ("--waive=backups", "--waive=error-budget")
CLIENT_PAUSE_SECONDS = 3.0


def image(folder: Path, release: str, *, crashing: bool = False) -> Path:
    """Makes this tree under another number. The daemon of one that is `crashing` ends at once."""
    for package in ("dwd", "dwctl"):
        shutil.copytree(ROOT / package, folder / "lib" / package)
    version = folder / "lib" / "dwd" / "base" / "version.py"
    version.write_text(version.read_text().replace(OLD, release))
    crash = '[ "$1" != run ] || exit 1' if crashing else ""
    for program in ("dwd", "dwctl"):
        real = Path(sys.executable).with_name(program)
        (folder / program).write_text(f'#!/bin/sh\n{crash}\nPYTHONPATH={folder / "lib"} exec {real} "$@"\n')
        (folder / program).chmod(0o755)
    return folder


@pytest.fixture
def chart(plane: ControlPlane, tmp_path: Path) -> Iterator[Installed]:
    images: dict[str, Path | str] = {
        release: image(tmp_path / release, release, crashing=release == CRASHING) for release in (OLD, NEW, CRASHING)
    }
    with installed(plane, tmp_path, images, devices=[{"name": "disk", "size": "1Gi"}]) as made:
        made.settles_at(OLD, OLD, OLD)
        yield made


def dwctl(chart: Installed, *words: str, pod: str = "dwd-0") -> str:
    done = chart.kubelet.sandbox(pod).exec("dwctl", *words, "--json")
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def s3(chart: Installed, pod: str, *, attempts: int = 10) -> Any:
    key = chart.secret("dwd-s3")
    return boto3.client(
        "s3",
        endpoint_url=f"https://{chart.kubelet.address(pod)}:7480",
        aws_access_key_id=key["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=key["AWS_SECRET_ACCESS_KEY"],
        region_name=key["AWS_DEFAULT_REGION"],
        verify=False,  # nothing here resolves the Service's name; test_chart.py checks the certificate
        config=Config(retries={"total_max_attempts": attempts}),
    )


def store(chart: Installed) -> None:
    s3(chart, "dwd-0").create_bucket(Bucket="kept")
    s3(chart, "dwd-0").put_object(Bucket="kept", Key="object", Body=CONTENT)


def stored(chart: Installed, pod: str) -> bytes:
    return s3(chart, pod).get_object(Bucket="kept", Key="object")["Body"].read()


@contextmanager
def serving(chart: Installed) -> Iterator[None]:
    """Writes through one ready pod and reads through the next, as behind the Service.

    A request is sent again only after status 503, which a busy machine causes too. A connection that is refused or cut
    fails the test, and so does an object that is lost.
    """
    clients, stop = {pod: s3(chart, pod, attempts=1) for pod in chart.uids()}, threading.Event()
    turns = itertools.count()

    def client() -> Any:
        ready = [pod["metadata"]["name"] for pod in chart.kubelet.seen if is_ready(pod)]
        assert ready, "no pod is ready"
        return clients[ready[next(turns) % len(ready)]]

    def read(key: str) -> str:
        return eventually(lambda: client().get_object(Bucket="kept", Key=key), key)["Body"].read().decode()

    def write(key: str) -> None:
        eventually(lambda: client().put_object(Bucket="kept", Key=key, Body=key.encode()), key)

    def work() -> list[str]:
        keys: list[str] = []
        while not stop.wait(CLIENT_PAUSE_SECONDS):
            write(key := str(len(keys)))
            assert read(key) == key
            keys.append(key)
        return keys

    with ThreadPoolExecutor(1) as pool:
        working = pool.submit(work)
        try:
            yield
        finally:
            stop.set()
    assert (keys := working.result())
    assert [read(key) for key in keys] == keys


def delete_the_leader(chart: Installed) -> None:
    """Shows why the chart needs no preStop hook."""
    status = json.loads(dwctl(chart, "cluster", "status"))
    leader = next(group["leader"] for group in status["groups"] if group["kind"] == "control")
    deleted = chart.kubelet.sandbox(next(node["name"] for node in status["nodes"] if node["id"] == leader))
    with serving(chart):
        chart.evict(deleted.name)
        chart.settles_at(OLD, OLD, OLD)
    lines = [json.loads(line) for line in deleted.log("dwd").splitlines() if '"leaderships transferred"' in line]
    assert [line["groups"] > 0 for line in lines] == [True]
    assert deleted.processes["dwd"].returncode == 0


def start(chart: Installed, release: str) -> None:
    """Tries again while the pre-flight blocks, as it does where a busy node answers late."""
    eventually(lambda: dwctl(chart, "upgrade", "start", release, "--soak=5s", "--yes", "--no-wait", *WAIVED), release)


def reaches(chart: Installed, phase: str) -> None:
    eventually(lambda: dwctl(chart, "wait", f"upgrade={phase}", "--timeout=60s") is not None, phase)


def test_an_upgrade_rolls_from_the_highest_pod_down_and_back_while_clients_go_on(chart):
    store(chart)
    with serving(chart):
        start(chart, NEW)
        for tags in ((OLD, OLD, NEW), (OLD, NEW, NEW), (NEW, NEW, NEW)):
            eventually(lambda tags=tags: chart.tags() == tags, str(tags))
        chart.settles_at(NEW, NEW, NEW)
        reaches(chart, "upgraded")

        eventually(lambda: dwctl(chart, "upgrade", "rollback", "--yes", "--no-wait"), "the rollback")
        for back in (1, 2):
            eventually(lambda back=back: chart.tags().count(OLD) == back, f"{back} of the pods to go back")
        chart.settles_at(OLD, OLD, OLD)
        reaches(chart, "rolled-back")
    assert stored(chart, "dwd-2") == CONTENT
    assert chart.stateful_set()["spec"]["updateStrategy"]["rollingUpdate"]["partition"] == 0


def test_an_image_that_is_missing_blocks_and_a_canary_that_crashes_goes_back_alone(chart):
    store(chart)
    before = chart.uids()
    blocked = chart.kubelet.sandbox("dwd-0").exec("dwctl", "upgrade", "plan", f"{THIS.series}.99", *WAIVED)
    assert "cannot pull" in " ".join((blocked.stdout + blocked.stderr).split())

    start(chart, CRASHING)
    reaches(chart, "rolled-back")
    chart.settles_at(OLD, OLD, OLD)
    assert "dwd-2 failed: it has crashed" in json.loads(dwctl(chart, "upgrade", "status"))["upgrade"]["reason"]
    assert [chart.uids()[name] == uid for name, uid in before.items()] == [True, True, False]
    assert stored(chart, "dwd-2") == CONTENT


def test_pods_found_one_cluster_over_three_zones_and_a_first_pod_without_its_volume_founds_no_other(chart):
    store(chart)
    cluster = chart.secret("dwd-lobby")
    assert list(cluster) == ["cluster"], "no token is left lying about"
    assert sorted(node["zone"] for node in json.loads(dwctl(chart, "node", "list"))["nodes"]) == [
        "east",
        "north",
        "west",
    ]
    delete_the_leader(chart)

    before = chart.uids()
    chart.helm_upgrade(replicas=4)
    chart.settles_at(OLD, OLD, OLD, OLD)
    assert before.items() <= chart.uids().items()
    assert stored(chart, "dwd-3") == CONTENT
    eventually(lambda: "dwd-3" in dwctl(chart, "audit", "query", "--action", "kubernetes:InvitePod"), "the record")

    issue = (
        "dwd",
        "operator-issue",
        "second",
        "--role=admin",
        "--out=/var/lib/dwd/operator",
        "-c",
        "/etc/dwd/dwd.toml",
    )
    assert chart.kubelet.sandbox("dwd-1").exec(*issue).returncode == 0
    for claim in ("data-dwd-0", "device-disk-dwd-0"):
        chart.plane.call("DELETE", f"{chart.kubelet.api}/persistentvolumeclaims/{claim}")
    chart.evict("dwd-0")
    eventually(lambda: "another node is named dwd-0" in chart.kubelet.sandbox("dwd-0").log("prepare"), "the refusal")
    dwctl(chart, "wait", "node/dwd-0=down", pod="dwd-1")
    # Three nodes are too few for what four promise, and the pod cannot join before its name is free.
    dwctl(chart, "node", "remove", "dwd-0", "--force", "--yes", pod="dwd-1")
    chart.settles_at(OLD, OLD, OLD, OLD)
    assert chart.secret("dwd-lobby") == cluster
    assert stored(chart, "dwd-0") == CONTENT
