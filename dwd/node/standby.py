"""Makes a new daemon wait, with its code and settings loaded, until the previous daemon has stopped.

Standard input is a socket to the supervisor. The daemon sends one byte when it has loaded, and starts when it gets one
byte back. Supervisors of earlier releases rely on this protocol and on the option `dwd run --standby`, so neither may
change.
"""

import os
import sys

from dwd.base.exits import Exit
from dwd.runtime.processes import die_with_parent


def stand_by() -> None:
    """Waits for the supervisor's signal to start, and exits if the supervisor is gone.

    It must exit in that case, because a daemon that outlived its supervisor would keep the next daemon from starting.
    """
    die_with_parent()
    os.write(0, b"\n")
    if not os.read(0, 1):
        sys.exit(Exit.FAILED)
