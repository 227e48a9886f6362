"""The daemon, which is killed some time after it has raised a group's active version by one.

python -m tests.integration.daemon_killed_in_upgrade SECONDS run --config FILE
"""

import os
import signal
import sys
import threading

from dwd.meta.client import MetaClient
from dwd.node.cli import main


def die_after_raising(seconds: float) -> None:
    set_version = MetaClient.set_version

    async def set_version_and_die(*arguments, **options):
        outcome = await set_version(*arguments, **options)
        if not seconds:
            os.kill(os.getpid(), signal.SIGKILL)
        threading.Timer(seconds, os.kill, (os.getpid(), signal.SIGKILL)).start()
        return outcome

    MetaClient.set_version = set_version_and_die


if __name__ == "__main__":
    die_after_raising(float(sys.argv.pop(1)))
    main()
