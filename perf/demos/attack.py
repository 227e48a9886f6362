"""`make demo-attack`: an attacker guesses, sprays, probes and deletes, and a three-node cluster stops each step.

Exits 0 only if every step is recorded in the audit log and blocked, and legitimate users can still work.
"""

import argparse
import signal
import sys
import tempfile
from functools import partial
from pathlib import Path

from perf.demos.attack_steps import SPRAYED, Attack
from perf.demos.terminal import console, show
from perf.harness.cluster import Cluster, dwctl

OBJECTS = 500


def play(folder: Path) -> None:
    run = partial(show, folder)
    run("dev up --nodes 3 --dir target")
    cluster = Cluster.existing(folder / "target")
    attack = Attack(cluster.s3, partial(dwctl, cluster.folder), console.print)
    console.rule("Lowering two limits, because this cluster is small and new")
    run("settings set security.learning_time 0s")
    run("settings set security.mass_delete.limit 100")
    console.rule("Locking out generated keys too, as PCI-DSS demands")
    run("settings set security.strict_lockout on")
    owner, key = attack.employ("ann")
    staff = [attack.employ(f"staff{number}")[1] for number in range(SPRAYED)]
    bucket = attack.fill(key, OBJECTS)
    console.rule("An attacker guesses the secret of one key")
    attack.guess(key)
    console.rule(f"An attacker sprays secrets across {SPRAYED} keys")
    attack.spray(staff, neighbour=key)
    console.rule("An attacker probes for valid key IDs")
    attack.probe(key)
    console.rule("An attacker obtains a second key for a user and deletes objects")
    attack.destroy(owner, key, bucket, OBJECTS)
    console.rule("What the operator sees")
    for command in ("security events", "security lockouts", "security status"):
        run(command)


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    with tempfile.TemporaryDirectory(prefix="dwd-demo-") as scratch:
        try:
            play(Path(scratch))
        finally:
            dwctl(Path(scratch), "dev", "down", "--dir", f"{scratch}/target", check=False)


if __name__ == "__main__":
    main()
