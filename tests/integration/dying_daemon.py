"""The daemon, which sends itself SIGKILL before or after a block that it writes or a command that changes objects.

    python dying_daemon.py FUSE run --config FILE

While the file FUSE exists it holds the number of such moments that still pass. The daemon removes it as it dies.
"""

import os
import signal
import sys
from pathlib import Path
from typing import Any

from dwd.blocks.store import ErasureBlockStore
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.commands import ExpireVersions
from dwd.node.cli import main


def burn(fuse: Path) -> None:
    if not fuse.exists():
        return
    left = int(fuse.read_text())
    if not left:
        fuse.unlink()
        os.kill(os.getpid(), signal.SIGKILL)
    fuse.write_text(str(left - 1))


def arm(fuse: Path, owner: type, method: str, kind: type = object) -> None:
    """Burns the fuse around each call of the method whose last argument is of that kind."""
    real = getattr(owner, method)

    async def armed(*arguments: Any, **more: Any) -> Any:
        if not isinstance(arguments[-1], kind):
            return await real(*arguments, **more)
        burn(fuse)
        done = await real(*arguments, **more)
        burn(fuse)
        return done

    setattr(owner, method, armed)


if __name__ == "__main__":
    given = Path(sys.argv.pop(1))
    arm(given, ErasureBlockStore, "write")
    arm(given, MetaClient, "keyed")
    arm(given, MetaClient, "shard", ExpireVersions)
    main()
