"""The chart's pods as real daemons: they found a cluster, join it, and upgrade it through the real controller."""

from __future__ import annotations

import json
import shutil
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.config import Config

from dwd.base.releases import THIS
from tests.kubernetes.control_plane import PROGRAMS, ControlPlane, eventually, needs
from tests.kubernetes.installed import Installed, installed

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
    values = {"devices": [{"name": "disk", "size": "1Gi"}], "stop": {"noticeSeconds": 1}}
    with installed(plane, tmp_path, images, **values) as made:
        made.settles_at(OLD, OLD, OLD)
        yield made


def dwctl(chart: Installed, *words: str, pod: str = "dwd-0") -> str:
    done = chart.kubelet.sandbox(pod).exec("dwctl", *words, "--json")
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def s3(chart: Installed, pod: str) -> Any:
    key = chart.secret("dwd-s3")
    return boto3.client(
        "s3",
        endpoint_url=f"https://{chart.kubelet.address(pod)}:7480",
        aws_access_key_id=key["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=key["AWS_SECRET_ACCESS_KEY"],
        region_name=key["AWS_DEFAULT_REGION"],
        verify=False,  # nothing here resolves the Service's name; test_chart.py checks the certificate
        config=Config(retries={"max_attempts": 10}),
    )


def store(chart: Installed) -> None:
    s3(chart, "dwd-0").create_bucket(Bucket="kept")
    s3(chart, "dwd-0").put_object(Bucket="kept", Key="object", Body=CONTENT)


def stored(chart: Installed, pod: str) -> bytes:
    return s3(chart, pod).get_object(Bucket="kept", Key="object")["Body"].read()


def test_pods_found_one_cluster_over_three_zones_and_a_first_pod_without_its_volume_founds_no_other(chart):
    store(chart)
    cluster = chart.secret("dwd-lobby")
    assert list(cluster) == ["cluster"], "no token is left lying about"
    assert sorted(node["zone"] for node in json.loads(dwctl(chart, "node", "list"))["nodes"]) == [
        "east",
        "north",
        "west",
    ]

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
    dwctl(chart, "node", "remove", "dwd-0", "--yes", pod="dwd-1")
    chart.settles_at(OLD, OLD, OLD, OLD)
    assert chart.secret("dwd-lobby") == cluster
    assert stored(chart, "dwd-0") == CONTENT


def test_an_upgrade_takes_back_a_canary_that_crashes_then_rolls_forward_and_back(chart):
    def reaches(phase: str) -> None:
        eventually(lambda: dwctl(chart, "wait", f"upgrade={phase}", "--timeout=20s") is not None, phase)

    store(chart)
    before = chart.uids()
    blocked = chart.kubelet.sandbox("dwd-0").exec("dwctl", "upgrade", "plan", f"{THIS.series}.99", *WAIVED)
    assert "cannot pull" in " ".join((blocked.stdout + blocked.stderr).split())

    dwctl(chart, "upgrade", "start", CRASHING, "--soak=5s", "--yes", "--no-wait", *WAIVED)
    reaches("rolled-back")
    chart.settles_at(OLD, OLD, OLD)
    assert [chart.uids()[name] == uid for name, uid in before.items()] == [True, True, False]

    dwctl(chart, "upgrade", "start", NEW, "--soak=5s", "--yes", "--no-wait", *WAIVED)
    chart.settles_at(NEW, NEW, NEW)
    reaches("upgraded")
    assert stored(chart, "dwd-1") == CONTENT

    dwctl(chart, "upgrade", "rollback", "--yes", "--no-wait")
    chart.settles_at(OLD, OLD, OLD)
    reaches("rolled-back")
    assert stored(chart, "dwd-2") == CONTENT
    assert chart.stateful_set()["spec"]["updateStrategy"]["rollingUpdate"]["partition"] == 0
