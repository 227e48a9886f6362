"""Runs dwctl in a process of its own that is forked from one which has its imports behind it.

Most of a call of dwctl is the start of Python and the import of grpc, and the tests of daemons make many hundreds.
The process that forks never opens a channel, so grpc has no threads there.
"""

from __future__ import annotations

import multiprocessing
import os
import subprocess
import sys
import tempfile
import threading
from collections.abc import Mapping, Sequence
from functools import cache
from multiprocessing import forkserver
from multiprocessing.connection import wait
from multiprocessing.context import ForkServerContext
from pathlib import Path
from unittest.mock import patch

from dwctl.main import main

_REAPING = threading.Lock()
"""Starting a process reaps those that ended. Of two threads that reap the same one, one would read a wrong code."""


def run_forked(arguments: Sequence[str], env: Mapping[str, str], *, seconds: float) -> tuple[int, str, str]:
    """Returns the exit code, standard output and standard error. Raises subprocess.TimeoutExpired."""
    with tempfile.TemporaryDirectory(prefix="dwctl-") as folder:
        out, err = Path(folder, "out"), Path(folder, "err")
        with _REAPING:
            process = _server().Process(target=_dwctl, args=(list(arguments), dict(env), out, err))
            process.start()
        ended = wait([process.sentinel], seconds)
        with _REAPING:
            if not ended:
                process.kill()
            process.join()
            code = process.exitcode
        if not ended or code is None:
            raise subprocess.TimeoutExpired(["dwctl", *arguments], seconds)
        return code, out.read_text(), err.read_text()


@cache
def _server() -> ForkServerContext:
    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload([__name__, "dwctl.client"])
    with patch.dict(os.environ, GRPC_VERBOSITY="NONE"):  # dwctl says so before it imports grpc
        forkserver.ensure_running()
    return context


def _dwctl(arguments: list[str], env: dict[str, str], out: Path, err: Path) -> None:
    for stream, path in ((sys.stdout, out), (sys.stderr, err)):
        os.dup2(os.open(path, os.O_WRONLY | os.O_CREAT), stream.fileno())
    os.environ.clear()
    os.environ.update(env)
    sys.argv = ["dwctl", *arguments]
    main()
