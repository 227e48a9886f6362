"""A development cluster under supervisors, whose slots hold real wheels."""

import fcntl
import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from dwctl.context import read_cluster
from dwctl.dev import processes
from dwctl.dev.layout import DevFolder
from dwctl.session import as_document, cluster_status, connected
from dwctl.upgrades.status import fetch_upgrade_status
from dwd.base.slo.objectives import RequestClass
from perf.harness.cluster import DWCTL, Cluster, dwctl
from perf.upgrade import wheels
from perf.upgrade.traffic import Traffic

DWD = [sys.executable, "-m", "dwd.node.cli"]
BUCKET = "shop"
COMMAND_SECONDS = 1_200.0
SHELF = wheels.CACHE / "slots"
KEY = wheels.CACHE / "proof.key"
PATIENT_OBJECTIVE = """---
apiVersion: openslo/v1
kind: SLO
metadata: {name: latency-CLASS}
spec:
  service: dwd
  indicator:
    metadata: {name: time-of-requests}
    spec: {thresholdMetric: {metricSource: {type: dwd, spec: {indicator: latency, class: CLASS}}}}
  timeWindow: [{duration: 30d, isRolling: true}]
  budgetingMethod: Occurrences
  objectives: [{op: lte, value: 10, target: 0.99}]
"""


def dwd(*arguments: object, check: bool = True) -> subprocess.CompletedProcess[str]:
    """Runs `dwd` of this tree. With `check`, a failure ends the program."""
    words = [str(argument) for argument in arguments]
    done = subprocess.run([*DWD, *words], capture_output=True, text=True, check=False, timeout=COMMAND_SECONDS)
    if check and done.returncode:
        sys.exit(f"dwd {' '.join(words)} failed ({done.returncode}):\n{done.stdout}{done.stderr}")
    return done


@contextmanager
def lock_shelf() -> Iterator[None]:
    """Waits until no other process changes the shared slots. `dwd slot install` would fail instead of waiting."""
    wheels.CACHE.mkdir(parents=True, exist_ok=True)
    with (wheels.CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def stock(*releases: str) -> Path:
    """Returns a directory of slots that has these releases. They are signed and installed as an operator does it.

    The slots borrow this environment's libraries, and are kept until their wheels change. Raises NotBuilt.
    """
    with lock_shelf():
        if not KEY.exists():
            dwd("slot", "keygen", KEY)
        for release in releases:
            wheel, slot = wheels.wheel(release), SHELF / release
            artefact, installed = wheel.with_name(f"dwd-{release}.slot"), wheel.with_name("installed")
            if installed.exists() and slot.exists():
                continue
            shutil.rmtree(slot, ignore_errors=True)
            artefact.unlink(missing_ok=True)
            dwd("slot", "pack", wheel, "--key", KEY, "--out", artefact)
            dwd("slot", "trust", f"{KEY}.pub", "--slots", SHELF)
            dwd("slot", "install", artefact, "--slots", SHELF, "--libraries", sys.prefix)
            installed.touch()
    return SHELF


class Lab:
    """A cluster that runs. `status` and `upgrade` are polled, so they start no process. They raise DwError."""

    def __init__(self, folder: Path, slots: Path) -> None:
        self.folder, self.slots = folder, slots
        self.document = json.loads((folder / "cluster.json").read_text())
        self.names: list[str] = [node["name"] for node in self.document["nodes"]]

    def dwctl(self, *words: str, operator: Path | None = None) -> subprocess.Popen[str]:
        """Starts dwctl with --json, as the first operator or as the one with that directory."""
        own = {"DWCTL_CLUSTER": str(operator or self.folder), "XDG_CONFIG_HOME": str(self.folder / "home")}
        pipes: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        return subprocess.Popen([*DWCTL, *words, "--json"], env={**os.environ, **own}, text=True, **pipes)

    def ask(self, *words: str, code: int = 0, operator: Path | None = None) -> Any:
        """Returns what dwctl printed last, or its error. Another exit code ends the program."""
        ended, answer = outcome(self.dwctl(*words, operator=operator))
        if ended != code:
            sys.exit(f"dwctl {' '.join(words)} ended with {ended}, not {code}: {answer}")
        return answer

    def act(self, verb: str, name: str) -> None:
        """Kills, stops, starts, pauses or resumes a node's supervisor together with its daemon."""
        self.ask("dev", verb, name, "--dir", str(self.folder))

    def kill_and_start(self, name: str) -> None:
        """Kills a node at once, and does not wait until it serves. dwctl starts more slowly than some stages pass."""
        folder = DevFolder(root=self.folder)
        processes.signal_node(folder, name, signal.SIGKILL)
        processes.wait_for_exit(folder, [name], processes.STOP_SECONDS)
        processes.start(folder, name)

    def activate(self, name: str, release: str, *options: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        return dwd("slot", "activate", release, "-c", self.config(name), "--slots", self.slots, *options, check=check)

    def relax_objectives(self) -> None:
        """Allows requests ten seconds. All nodes share this machine, so each start of a daemon slows the others.

        The usual objectives of latency would burn for that, and rightly stop the upgrade.
        """
        objectives = self.folder / "slo.yaml"
        objectives.write_text("".join(PATIENT_OBJECTIVE.replace("CLASS", one) for one in RequestClass))
        self.ask("slo", "apply", str(objectives))

    def await_whole(self) -> None:
        """Waits until repair has made up for a restart. No upgrade begins before that."""
        self.ask("wait", "cluster=healthy", "heal=done")

    def config(self, name: str) -> Path:
        return self.folder / name / "dwd.toml"

    def status(self) -> dict[str, Any]:
        with connected(read_cluster(self.folder / "cluster.json")) as client:
            return as_document(cluster_status(client))

    def upgrade(self) -> dict[str, Any]:
        with connected(read_cluster(self.folder / "cluster.json")) as client:
            return as_document(fetch_upgrade_status(client))

    def releases(self) -> dict[str, str]:
        """Returns what each node runs. It is empty for one that does not answer."""
        return {node["name"]: node["version"] for node in self.status()["nodes"]}

    def traffic(self, rate: float) -> Traffic:
        """Makes the bucket, and returns its clients."""
        Cluster.existing(self.folder).make_bucket(BUCKET)
        return Traffic(self.document, BUCKET, rate=rate)


def outcome(process: subprocess.Popen[str]) -> tuple[int, Any]:
    """Waits for dwctl. Returns its exit code, and its last document: the error where there is one."""
    try:
        out, err = process.communicate(timeout=COMMAND_SECONDS)
    finally:
        process.kill()
    for text in (*(err.splitlines()[-1:] if process.returncode else ()), out, *out.splitlines()[-1:]):
        try:
            return process.returncode, json.loads(text)
        except ValueError:
            continue
    return process.returncode, out + err


@contextmanager
def founded(folder: Path, slots: Path, release: str, *, nodes: int) -> Iterator[Lab]:
    """Runs a new cluster of that release for the time of the block."""
    folder.mkdir(parents=True, exist_ok=True)
    where = ("--dir", str(folder))
    try:
        dwctl(folder, "dev", "up", "--nodes", str(nodes), "--slots", str(slots), "--release", release, *where)
        lab = Lab(folder, slots)
        lab.relax_objectives()
        yield lab
    finally:
        dwctl(folder, "dev", "down", *where, check=False)
