"""A development cluster to measure, and what its daemons use: processor time and memory, from /proc."""

import contextlib
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config

from dwctl.dev.layout import DevFolder
from perf.harness import s3_load

DWCTL = [sys.executable, "-m", "dwctl.main"]
TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
MIB_KIB = 1024
_COMPLAINT = re.compile(r'^[^{]|"level":"(?!info)|"status":5|leadership')
COMPLAINTS = 8
WITHOUT_NUMBER = 1 << 30
"""A count that no run reaches: it ends by its time."""


def dwctl(
    folder: Path,
    *arguments: str,
    check: bool = True,
    root: Path | None = None,
    environment: Mapping[str, str] | None = None,
) -> dict[str, Any]:
    """Run dwctl with --json on the cluster in `folder`; its answer. `root`: with the code of another tree. What is in
    `environment` goes to the daemons too.
    """
    own = {"DWCTL_CLUSTER": str(folder / "cluster.json"), "XDG_CONFIG_HOME": str(folder / "home")}
    environment = {**os.environ, **own, **(environment or {})}
    if root is not None:
        environment["PYTHONPATH"] = os.pathsep.join(filter(None, (str(root), environment.get("PYTHONPATH"))))
    done = subprocess.run(
        [*DWCTL, *arguments, "--json"], capture_output=True, text=True, check=False, env=environment, cwd=root
    )
    if check and done.returncode != 0:
        sys.exit(f"dwctl {' '.join(arguments)} failed ({done.returncode}):\n{done.stderr}{done.stdout}")
    answer: dict[str, Any] = json.loads(done.stdout) if done.stdout.strip() else {}
    return answer


@dataclass(frozen=True, slots=True, kw_only=True)
class Memory:
    """Resident MiB of the largest daemon: now, and at most since the last `forget_peak`."""

    now_mib: float
    peak_mib: float
    peaks_mib: float
    """The sum of all daemons' peaks, which is at least what they ever held together."""


class Store:
    """Daemons that serve S3 as `s3` says, ours or a peer's."""

    name: str
    s3: dict[str, Any]
    pids: list[int]
    authority: Path | None = None
    """The certificate that clients trust, if the endpoints use TLS."""

    def client(self) -> Any:
        return boto3.client(
            "s3",
            endpoint_url=self.s3["endpoint"],
            aws_access_key_id=self.s3["access_key"],
            aws_secret_access_key=self.s3["secret_key"],
            region_name=self.s3["region"],
            verify=self.authority and str(self.authority),
            config=Config(s3={"addressing_style": "path"}),
        )

    def make_bucket(self, bucket: str) -> None:
        self.client().create_bucket(Bucket=bucket)

    def ask(self, *, spread: bool = False, **load: Any) -> s3_load.Result:
        """Load the first gateway, or with `spread` all of them. `load` holds the other fields of `s3_load.Load`."""
        endpoints = self.s3["endpoints"] if spread else [self.s3["endpoint"]]
        keys = {name: self.s3[name] for name in ("access_key", "secret_key", "region")}
        authority = self.authority.read_text() if self.authority else ""
        return s3_load.run(s3_load.Load(endpoints=endpoints, authority=authority, **keys, **load))

    def cpu_seconds(self) -> float:
        """Return the user and system time of all daemons so far."""
        return sum(cpu_seconds(member) for family in families(self.pids) for member in family)

    def memory(self) -> Memory:
        daemons = [[resident_mib(member) for member in family] for family in families(self.pids)]
        peaks = [sum(peak for _, peak in daemon) for daemon in daemons]
        largest = max(sum(now for now, _ in daemon) for daemon in daemons)
        return Memory(now_mib=largest, peak_mib=max(peaks), peaks_mib=sum(peaks))

    def forget_peak(self) -> None:
        """Let peaks count from now. Source: proc(5), /proc/PID/clear_refs, value 5."""
        for family in families(self.pids):
            for member in family:
                Path(f"/proc/{member}/clear_refs").write_text("5")


class Cluster(Store):
    """The daemons of one `dwctl dev` directory."""

    name = "dwd"

    def __init__(self, folder: Path, document: dict[str, Any], root: Path | None = None) -> None:
        """`root`: the tree whose code runs, for comparing two of them."""
        self.folder = folder
        self._root = root
        if root is not None:
            self.name = f"dwd of {root.name}"
        self.s3: dict[str, Any] = document["s3"]
        self._nodes: list[dict[str, Any]] = document["nodes"]
        self.names: list[str] = [node["name"] for node in self._nodes]
        self.pids: list[int] = [node["pid"] for node in self._nodes]

    @classmethod
    def up(
        cls,
        folder: Path,
        *,
        nodes: int = 6,
        profile: str = "rs-4-2",
        root: Path | None = None,
        environment: Mapping[str, str] | None = None,
        tls: bool = False,
    ) -> Cluster:
        """Start one. `environment` is added to that of its daemons. Where it does not come up none of them is left."""
        folder.mkdir(parents=True, exist_ok=True)
        command = ("dev", "up", "--nodes", str(nodes), "--profile", profile, "--dir", str(folder), *["--tls"] * tls)
        try:
            cluster = cls(folder, dwctl(folder, *command, root=root, environment=environment), root)
        except BaseException:
            dwctl(folder, "dev", "down", "--dir", str(folder), check=False, root=root)
            raise
        if tls:
            endpoints = [one.replace("http:", "https:") for one in cluster.s3["endpoints"]]
            cluster.s3 |= {"endpoint": endpoints[0], "endpoints": endpoints}
            cluster.authority = DevFolder(root=folder).s3_certificate
        return cluster

    @classmethod
    def existing(cls, folder: Path) -> Cluster:
        return cls(folder, json.loads((folder / "cluster.json").read_text()))

    def load(
        self,
        bucket: str,
        verb: str,
        size: int,
        *,
        concurrency: int,
        seconds: float,
        count: int,
        stored: int = 0,
    ) -> s3_load.Result:
        """Load the first node, as `s3_load.Load` says. Exits when objects that were to be read later are not stored."""
        result = self.ask(
            bucket=bucket,
            prefix=f"{size}",
            verb=verb,
            size=size,
            concurrency=concurrency,
            seconds=seconds,
            count=count,
            stored=stored,
        )
        if verb == "put" and count < WITHOUT_NUMBER and len(result.latencies) < count:
            sys.exit(f"{len(result.latencies)} of {count} objects were stored: {result.errors[:1]}")
        return result

    def kill(self, count: int) -> None:
        """The last `count` nodes; their endpoints are not offered any more."""
        names = [node["name"] for node in self._nodes[-count:]]
        for name in names:
            dwctl(self.folder, "dev", "kill", name, "--dir", str(self.folder), root=self._root)
        self.s3 = {**self.s3, "endpoints": self.s3["endpoints"][:-count]}
        self.pids = self.pids[:-count]

    def complaints(self) -> str:
        """Return the last warnings, refusals and changes of leaders of each daemon: its log goes with the folder."""
        told = []
        for log in sorted(self.folder.glob("*/*.log")):
            lines = log.read_text(errors="replace").splitlines()
            told += [line for line in lines if _COMPLAINT.search(line)][-COMPLAINTS:]
        return "\n".join(told)

    def down(self) -> None:
        dwctl(self.folder, "dev", "down", "--dir", str(self.folder), check=False, root=self._root)


def families(pids: Iterable[int]) -> list[list[int]]:
    """Return each process with its descendants: a daemon's workers count as its own."""
    children: dict[int, list[int]] = {}
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):  # the process has just ended
            state, parent, *_ = stat.read_bytes().rpartition(b")")[2].split()
            if state != b"Z":
                children.setdefault(int(parent), []).append(int(stat.parent.name))

    def below(pid: int) -> list[int]:
        return [pid, *(member for child in children.get(pid, ()) for member in below(child))]

    return [below(pid) for pid in pids]


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / TICKS_PER_SECOND


def resident_mib(pid: int) -> tuple[float, float]:
    """Of a process: now, and at most."""
    lines = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines() if ":" in line)
    return int(lines["VmRSS"].split()[0]) / MIB_KIB, int(lines["VmHWM"].split()[0]) / MIB_KIB
