#!/usr/bin/env python3
"""Fails over a lost region, and prints the RTO and RPO as JSON. Exits 0 without changes if the region is up.

usage: fail_over_if_lost.py REGION OTHER [PATIENCE]      OTHER must also be the name of a dwctl context
"""

from __future__ import annotations

import json
import subprocess
import sys
from typing import Any

NOT_IN_TIME = 1


def dwctl(context: str, *words: str) -> Any:
    """Returns the JSON output of a command. Raises CalledProcessError with its exit code."""
    command = ["dwctl", *words, "--context", context, "--json"]
    return json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)


def holds(context: str, condition: str, within: str = "0s") -> bool:
    """Returns whether the condition is true. Raises if no node responds, because that is no reason to act."""
    command = ["dwctl", "wait", condition, "--timeout", within, "--context", context]
    waited = subprocess.run(command, capture_output=True, text=True, check=False)
    if waited.returncode not in {0, NOT_IN_TIME}:
        sys.stderr.write(waited.stderr)
        waited.check_returncode()
    return waited.returncode == 0


def main(region: str, other: str, patience: str = "2m") -> None:
    if holds(other, f"region/{region}=fenced") or holds(other, f"region/{region}=healthy", patience):
        return
    if holds(other, f"region/{region}=unhealthy"):  # not just degraded, or unreachable only from here
        dwctl(other, "failover", "region", region, "--to", other, "--unplanned", "--reason", "region lost", "--yes")
        record = dwctl(other, "failover", "history")["failovers"][0]
        print(
            json.dumps({name: record[name] for name in ("rto_seconds", "rpo_seconds", "changes_at_risk", "loss_basis")})
        )


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except subprocess.CalledProcessError as failed:
        sys.exit(failed.returncode)
