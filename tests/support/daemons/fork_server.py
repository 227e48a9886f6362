"""A process that imports `dwd` or `dwctl` once, and forks for each run of it. `forked.py` is its client.

    python -m tests.support.daemons.fork_server PROGRAM LISTENING_FD PADDING

A request is one packet of JSON with three file descriptors. The answers are the pid and then the exit code.
The server ends when its standard input closes.

Hazard: it must never open a gRPC channel or start a thread, since neither survives a fork.
"""

import ctypes
import gc
import itertools
import json
import os
import pkgutil
import runpy
import select
import signal
import socket
import sys
from importlib import import_module
from pathlib import Path
from typing import Any

REQUEST_BYTES_MAX = 1 << 20


def import_dwd() -> None:
    """Imports what `dwd run` does, after `main` has set the variables that grpc reads when it is imported."""
    from dwd.node.cli import main  # noqa: PLC0415
    from dwd.runtime.importing import speed_up_imports  # noqa: PLC0415

    main(lambda: None)
    with speed_up_imports():
        for name in ("node.config.load", "node.main", "node.setup.initialise", "node.setup.join", "node.setup.check"):
            import_module(f"dwd.{name}")
    import_module("dwd.node.config.settings").Settings.model_rebuild()  # pydantic would do this in every fork
    import_libraries()


def import_dwctl() -> None:
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")
    for package in ("dwctl", "dwd.pb.admin"):
        for found in pkgutil.walk_packages(import_module(package).__path__, f"{package}."):
            import_module(found.name)
    import_module("tests.support.daemons.forked")
    import_libraries()


def import_libraries() -> None:
    """Imports the libraries that both programs load at their first connection."""
    for name in ("x509", "hazmat.backends.openssl", "hazmat.primitives.serialization"):
        import_module(f"cryptography.{name}")


def serve(listener: socket.socket) -> dict[str, Any]:
    """Returns a request, in the process that is to run it. The server itself never returns."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel reaps the children
    while sys.stdin not in select.select([listener, sys.stdin], [], [])[0]:
        with listener.accept()[0] as client:
            if os.fork() == 0:
                listener.close()
                return supervise(client)
    os._exit(0)


def supervise(client: socket.socket) -> dict[str, Any]:
    """Forks once more. The child returns the request, and the parent stays to send its exit code."""
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    packet, streams, _, _ = socket.recv_fds(client, REQUEST_BYTES_MAX, 3)
    request = json.loads(packet)
    if pid := os.fork():
        try:
            code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
            client.send(b"%d" % code)
        finally:
            os._exit(0)
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    os.chdir(request["cwd"])
    os.environ.clear()
    os.environ.update(request["env"])
    if request["new_session"]:
        os.setsid()
    show_command(request["command"])
    client.send(b"%d" % os.getpid())
    return request


def show_command(command: list[str]) -> None:
    """Overwrites /proc/self/cmdline, by which `dwctl dev` knows its daemons. PADDING makes room for that."""
    start, end = map(int, Path("/proc/self/stat").read_text().rpartition(")")[2].split()[45:47])
    shown = b"\0".join(map(os.fsencode, command))[: end - start - 1]
    ctypes.memmove(start, shown.ljust(end - start, b"\0"), end - start)


def run(command: list[str]) -> None:
    """Only a daemon goes through the end of the interpreter, which takes longer than most other commands."""
    _, _, module, *sys.argv[1:] = command
    sys.orig_argv = command  # a daemon that restarts runs this again
    if module == "dwctl.main":
        sys.modules["dwctl.dev.processes"].subprocess = sys.modules["tests.support.daemons.forked"]
        sys.modules["dwctl.dev.layout"]._places = itertools.count(os.getpid() * 97)  # as if it had just been imported
    sys.modules.pop(module, None)
    try:
        runpy.run_module(module, run_name="__main__", alter_sys=True)
    except SystemExit as end:
        if module != "dwctl.main" and "run" in command:
            raise
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(end.code or 0)


if __name__ == "__main__":
    gc.disable()
    {"dwd": import_dwd, "dwctl": import_dwctl}[sys.argv[1]]()
    gc.freeze()
    gc.enable()
    run(serve(socket.socket(fileno=int(sys.argv[2])))["command"])
