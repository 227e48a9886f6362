"""`make demo-recovery`: destroys a cluster under load, restores it from its backup, and runs five drills.

Exits 0 only if the new cluster serves every object that was acknowledged before the restore point, has the old
cluster's alert channel, legal hold and compliance framework, meets its RTO and RPO, and passes all drills. The drill
reports are written to data/reports.
"""

import argparse
import json
import os
import secrets
import shlex
import shutil
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from obstore.exceptions import BaseError

from perf.demos.terminal import console, content, show
from perf.harness.cluster import Cluster, dwctl
from perf.harness.federation import store_of, until

BUCKET, RECORDS, HOLD = "shop", "records", "case-2031"
CLIENTS = 2
PAUSE_SECONDS = 0.05
RTO_SECONDS, RPO_SECONDS = 60, 5
DRILLS = ("full-restore", "point-in-time", "region-failover", "node-loss", "corruption")
REPORTS = Path("data/reports")


class Demo:
    """The acts, and when clients were told of each object that it is stored."""

    def __init__(self, folder: Path, hook: str) -> None:
        self.folder, self.hook = folder, hook
        self.show = partial(show, folder)
        self.recipient = dwctl(folder, "backup", "keygen", str(folder / "vault.key"))["recipient"]
        self.acknowledged: dict[str, float] = {}

    @contextmanager
    def clients(self, cluster: Cluster) -> Iterator[None]:
        """Has clients write. What is refused is not counted."""
        stop, store = threading.Event(), store_of(cluster.s3, BUCKET)

        def write(client: int) -> None:
            while not stop.wait(PAUSE_SECONDS):
                key = f"{client}/{time.monotonic_ns()}"
                with suppress(BaseError):
                    store.put(key, content(key))
                    self.acknowledged[key] = time.time()

        with ThreadPoolExecutor(CLIENTS) as pool:
            writers = pool.map(write, range(CLIENTS))
            try:
                yield
            finally:
                stop.set()
            list(writers)

    def more_writes(self, count: int) -> None:
        wanted = len(self.acknowledged) + count
        until("clients write", lambda: len(self.acknowledged) >= wanted)

    def configure(self) -> None:
        (self.folder / "hook.url").write_text(self.hook)
        (self.folder / "hook.key").write_text(secrets.token_hex(16))
        self.show(
            "alert channels add hook webhook --url-file hook.url --secret-file hook.key --allow-network 127.0.0.1"
        )
        self.show(f"bucket create {RECORDS} --encryption on")
        self.show(f"compliance classify {RECORDS} internal")
        self.show(f"compliance hold place {HOLD} internal --reason 'Doe v. Shop' --yes")
        self.show(f"compliance enable soc2 --bucket {RECORDS} --yes")

    def protect(self) -> None:
        self.show(f"backup repo add vault {shlex.quote(str(self.folder / 'vault'))} --recipient {self.recipient}")
        self.show("backup policy set all --repo vault --continuous")
        self.show("backup run all")

    def disaster(self) -> Cluster:
        console.rule("Clients write while the cluster is backed up")
        self.show("dev up --nodes 3 --dir lost")
        self.show(f"bucket create {BUCKET}")
        self.configure()
        lost = Cluster.existing(self.folder / "lost")
        with self.clients(lost):
            self.more_writes(60)
            self.protect()
            self.more_writes(150)
            self.show("backup status")
            console.rule("All nodes are killed and their directories are deleted")
            for pid in lost.pids:
                os.kill(pid, signal.SIGKILL)
        lost.down()
        console.print("\n$ rm -rf lost", style="cyan")
        shutil.rmtree(lost.folder)
        return lost

    def recovery(self, lost: Cluster) -> None:
        console.rule("A new cluster is restored from the repository and its key")
        declared = time.monotonic()
        self.show("dev up --nodes 3 --dir new --from-backup vault --identity vault.key --at latest")
        new = Cluster.existing(self.folder / "new")
        job = dwctl(new.folder, "job", "list", "--all", "--kind", "backup.restore")["jobs"][0]["job"]
        instant = dwctl(new.folder, "backup", "proof", job)["recovered_unix_ms"] / 1000
        store = store_of({**lost.s3, "endpoint": new.s3["endpoint"]}, BUCKET)  # with the old access key
        back = {one["path"] for one in store.list().collect()}
        if wrong := [key for key in back if bytes(store.get(key).bytes()) != content(key)]:
            sys.exit(f"{wrong[0]} was restored with different content")
        gone = {key: at for key, at in self.acknowledged.items() if key not in back}
        if early := [key for key, at in gone.items() if at < instant]:
            sys.exit(f"{early[0]} was acknowledged before the restore point, but is missing")
        store.put("open again", b"")
        rto = time.monotonic() - declared
        rpo = max(self.acknowledged.values()) - max(self.acknowledged.get(key, 0) for key in back)
        self.show(f"backup proof {job}")
        console.print(f"\nA client verified all {len(back)} restored objects. The last {len(gone)} writes were lost.")
        console.print(f"RTO {rto:.1f} s (objective {RTO_SECONDS} s), RPO {rpo:.1f} s (objective {RPO_SECONDS} s)")
        if rto > RTO_SECONDS or rpo > RPO_SECONDS:
            sys.exit("an objective was missed")

    def take_over(self) -> None:
        console.rule("The new cluster takes over from the old one")
        self.show("backup take-over --yes")
        self.show("alert channels list")
        self.show("compliance classes")
        for command, wanted in (
            ("alert channels list", "hook"),
            ("compliance classes", HOLD),
            ("compliance status", "soc2"),
        ):
            if wanted not in json.dumps(dwctl(self.folder / "new", *command.split(), check=False)):
                sys.exit(f"`dwctl {command}` does not list {wanted}")
        console.print(f"\nRestored: alert channel hook, legal hold {HOLD}, and SOC 2 for bucket {RECORDS}.")

    def drills(self) -> None:
        console.rule("The new cluster is backed up and runs five disaster recovery drills")
        self.show("drill canary on --every 1s")
        self.show("backup run all")
        self.show("wait cluster=healthy")
        REPORTS.mkdir(parents=True, exist_ok=True)
        for drill in DRILLS:
            report = REPORTS.absolute() / f"{drill.split()[0]}.pdf"
            self.show(f"drill run {drill} --yes --out {shlex.quote(str(report))}")
        self.show("drill list")


class Receiver(BaseHTTPRequestHandler):
    """Takes every alert, and says nothing."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response_only(204)
        self.end_headers()


@contextmanager
def webhook() -> Iterator[str]:
    """Yields the address of a receiver on this machine."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/"
        finally:
            server.shutdown()


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    began = time.monotonic()
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    with tempfile.TemporaryDirectory(prefix="dwd-demo-") as scratch, webhook() as hook:
        demo = Demo(Path(scratch), hook)
        try:
            demo.recovery(demo.disaster())
            demo.take_over()
            demo.drills()
        finally:
            for name in ("lost", "new"):
                dwctl(demo.folder, "dev", "down", "--dir", str(demo.folder / name), check=False)
    console.print(f"Finished in {time.monotonic() - began:.0f} s. The reports are in {REPORTS}.")


if __name__ == "__main__":
    main()
