"""Makes a new daemon wait, with its code and settings loaded, until the previous daemon has stopped.

Standard input is a socket to the supervisor. The daemon sends one byte when it has loaded, and starts when it gets one
byte back. Supervisors of earlier releases rely on this protocol and on the option `dwd run --standby`, so neither may
change.

Hazard: release 1.0 has no `--standby` option. To put a 1.0 daemon on standby, the supervisor runs this file as a script
with the Python of release 1.0. This file may therefore import only what exists in 1.0.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

from dwd.base.errors import DwError
from dwd.base.exits import Exit, exit_code, report
from dwd.runtime.processes import die_with_parent


def stand_by() -> None:
    """Waits for the supervisor's signal to start, and exits if the supervisor is gone.

    It must exit in that case, because a daemon that outlived its supervisor would keep the next daemon from starting.
    """
    die_with_parent()
    os.write(0, b"\n")
    if not os.read(0, 1):
        sys.exit(Exit.FAILED)


def _run_release_1_0_daemon(config: Path | None) -> int:
    """Runs the daemon of release 1.0 in standby mode, as `dwd run --standby` does in later releases."""
    from dwd.runtime.importing import importing  # the name in 1.0

    with importing():
        from dwd.config.load import load  # type: ignore[import-not-found]  # the path in 1.0, which runs this
        from dwd.node.main import run_daemon

    try:
        settings = load(config, os.environ)
        stand_by()
        return run_daemon(settings)
    except DwError as error:
        sys.stderr.write(report(error))
        return exit_code(error)


if __name__ == "__main__":
    sys.exit(_run_release_1_0_daemon(Path(sys.argv[-1]) if "--config" in sys.argv else None))
