"""gRPC ignores an experiment that it does not know, and the daemon hides the message about that."""

from __future__ import annotations

import os
import re
import subprocess
import sys

PROGRAM = """
import contextlib, os, sys
from dwd.node.cli import main
with contextlib.suppress(SystemExit):
    main()
assert "grpc" not in sys.modules
os.environ["GRPC_EXPERIMENTS"] += ",-never_existed"
import grpc
grpc.server(None)
"""


def test_grpcio_knows_every_experiment_that_the_daemon_switches() -> None:
    environment = {**os.environ, "GRPC_VERBOSITY": "ERROR"}
    environment.pop("GRPC_EXPERIMENTS", None)
    command = [sys.executable, "-c", PROGRAM, "--version"]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == 0, done.stderr
    # The invented name shows that gRPC still reports unknown ones in these words.
    assert re.findall(r"Unknown experiment: (\w+)", done.stderr) == ["never_existed"], done.stderr
