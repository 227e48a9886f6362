"""The image that `make image ENGINE=buildah` built, run as an engine would: as its user, on a read-only root.

Namespaces and chroot stand in for the engine, so this needs root: `IMAGE=dwd:1.4.0 pytest -m campaign` with this file.
"""

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.support.daemons.harness import until

IMAGE = os.environ.get("IMAGE", "")
pytestmark = [
    pytest.mark.campaign,
    pytest.mark.integration,
    pytest.mark.skipif(not IMAGE or os.geteuid() != 0, reason="needs root, and in IMAGE an image that buildah has"),
]
ENGINE = """
root=$1; shift
mount --bind "$root" "$root"; mount -o remount,bind,ro "$root"
mount -t proc proc "$root/proc"; mount --rbind /dev "$root/dev"
for path in /tmp /operator /var/lib/dwd; do mount -t tmpfs -o uid=7400,gid=7400,mode=0700 volume "$root$path"; done
ip link set lo up
exec "$@"
"""


@dataclass(frozen=True)
class Image:
    root: Path
    config: dict[str, Any]

    def inside(self, *command: str, env: tuple[str, ...] = ()) -> list[str]:
        user, variables = f"--userspec={self.config['User']}", (*self.config["Env"], *env)
        return ["chroot", user, str(self.root), "env", "-i", "-C", self.config["WorkingDir"], *variables, *command]


def buildah(*words: str) -> str:
    return subprocess.run(["buildah", *words], check=True, capture_output=True, text=True).stdout.strip()


@pytest.fixture(scope="module")
def image() -> Iterator[Image]:
    container = buildah("from", "--pull-never", IMAGE)
    try:
        yield Image(Path(buildah("mount", container)), json.loads(buildah("inspect", container))["Docker"]["config"])
    finally:
        buildah("rm", container)


def test_only_the_root_tag_runs_as_root():
    configs = (json.loads(buildah("inspect", tag))["Docker"]["config"] for tag in (IMAGE, f"{IMAGE}-root"))
    assert [config["User"] for config in configs] == ["7400:7400", "0:0"]


def test_the_image_has_no_tools_for_an_intruder_and_lists_what_it_has(image):
    programs = [
        path for folder in ("usr/bin", "usr/local/bin", "opt/dwd/bin") for path in (image.root / folder).iterdir()
    ]
    assert not {"cc", "gcc", "pip", "pip3", "pytest"} & {path.name for path in programs}
    assert not [path for path in programs if path.lstat().st_mode & 0o6000]
    listed = {
        one["purl"].partition("@")[0]
        for one in json.loads((image.root / "usr/share/dwd/sbom.cdx.json").read_text())["components"]
    }
    assert {"pkg:pypi/grpcio", "pkg:generic/sqlite", "pkg:deb/debian/libc6"} <= listed
    assert "pkg:pypi/pytest" not in listed


def test_a_node_serves_as_the_first_process_on_a_read_only_root_and_stops_in_good_order(image, tmp_path):
    namespaces = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child"]
    node = image.inside(*image.config["Entrypoint"], "first", env=("DWD_LISTEN_ADMIN=0.0.0.0:7490",))
    with (tmp_path / "log").open("wb") as log:
        engine = subprocess.Popen([*namespaces, "sh", "-ec", ENGINE, "sh", image.root, *node], stdout=log, stderr=log)
    try:
        first = int(until("the container", Path(f"/proc/{engine.pid}/task/{engine.pid}/children").read_text))

        def run(*command: str) -> subprocess.CompletedProcess[str]:
            words = ["nsenter", f"--target={first}", "--mount", "--net", "--pid"]
            words += image.inside(*command, env=("DWCTL_CLUSTER=/operator", "DWD_LISTEN_ADMIN=0.0.0.0:7490"))
            return subprocess.run(words, capture_output=True, text=True, check=False)

        check = image.config["Healthcheck"]["Test"][1:]
        assert run(*check).returncode == 1
        until("health", lambda: run(*check).returncode == 0, seconds=180)
        assert Path(f"/proc/{first}").stat().st_uid == 7400
        assert "Read-only file system" in run("touch", "/var/tmp/file").stderr
        story = (
            "dwctl bucket create kept && dwctl object put kept file /opt/dwd/bin/dwd"
            " && dwctl object get kept file /tmp/file && cmp /opt/dwd/bin/dwd /tmp/file && dwctl sql 'SELECT 6 * 7'"
        )
        done = run("sh", "-c", story)
        assert done.returncode == 0, done.stderr
        assert "42" in done.stdout
        os.kill(first, signal.Signals[image.config["StopSignal"]])
        assert engine.wait(90) == 0
    finally:
        engine.kill()
        engine.wait()
