"""Fails a region over, runs a command, and fails back. Each region needs a dwctl context with its name."""

import subprocess
import sys

from dwctl import Client
from dwctl.errors import DwError


def maintain(region: str, standby: str, command: list[str]) -> None:
    with Client(region) as source, Client(standby) as target:
        target.wait("cluster=healthy", timeout="5m")
        source.wait(f"region/{standby}=healthy", "lag<5s", timeout="5m")  # writes pause until the lag is gone
        readiness = source.show_readiness(source=region, target=standby)
        if not readiness.ready:
            sys.exit("\n".join(f"{gap.problem}\n  in {gap.run_in}: {gap.command}" for gap in readiness.findings))

        plan = source.plan("region.failover", region=region, to=standby, reason="maintenance")
        sys.stdout.write(f"{plan}\n")
        plan.run(timeout="15m")

        if subprocess.call(command):  # noqa: S603 - the operator's own command
            sys.exit(f"the command failed, so clients stay in {standby}\n  next: dwctl failover back {region}")

        source.wait("cluster=healthy", "heal=done", timeout="1h")
        target.wait(f"region/{region}=healthy", f"region/{region}=active", "lag<5s", timeout="1h")
        target.plan("region.failback", region=region, reason="maintenance is over").run(timeout="15m")


if __name__ == "__main__":
    if len(sys.argv) < 4:
        sys.exit("usage: region_failover.py REGION STANDBY COMMAND...")
    try:
        maintain(sys.argv[1], sys.argv[2], sys.argv[3:])
    except DwError as error:
        sys.exit(f"error: {error}\n  next: {error.hint}")
