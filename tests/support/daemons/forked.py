"""Stands in for `subprocess`, and forks `dwd` and `dwctl` from a process that has already imported them.

Imports are most of the time that either needs to start, and the tests start them thousands of times. A forked program
is a real process with its own pid, streams and environment. Every other command is left to `subprocess`.

Hazard: forks of one server share its hash seed, so they cannot show that replicas depend on the order of a set.
The first node of the shared cluster, and of each cluster in the campaign, therefore starts as users start it.
"""

import json
import os
import select
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from pathlib import Path
from subprocess import DEVNULL, TimeoutExpired
from typing import IO, Any

from dwctl.dev import processes

PROGRAMS = {"dwctl.main": "dwctl", "dwd.node.cli": "dwd", "dwd.testing.daemon": "dwd"}
"""The server of each module."""
READ_AT_START = ("PYTHON", "LANG", "LC_", "TZ", "OPENSSL_", "LD_")
"""A fork cannot obey variables that begin so: the interpreter and its libraries read them when they start."""
ENV_FORKED = "TESTS_FORKED"
"""Says in JSON what is forked and where the servers listen. `dwctl dev` inherits it."""
START_SECONDS = 180.0
COMMAND_LINE_BYTES = 2048

_starting = threading.Lock()
_servers: list[subprocess.Popen[bytes]] = []


@contextmanager
def forking(*, first_node: bool) -> Iterator[None]:
    """Forks dwctl and dwd inside the block. The daemon of a node called n1 is forked only with `first_node`."""
    chosen = {"owner": os.getpid(), "sockets": _sockets().name, "first": first_node, "env": _read_at_start(os.environ)}
    before = os.environ.get(ENV_FORKED, ""), processes.subprocess
    os.environ[ENV_FORKED], processes.subprocess = json.dumps(chosen), sys.modules[__name__]
    try:
        yield
    finally:
        os.environ[ENV_FORKED], processes.subprocess = before


class Forked:
    """Offers the part of `subprocess.Popen` that the tests use."""

    def __init__(self, server: str, request: dict[str, Any], streams: Sequence[int]) -> None:
        self.args = request["command"]
        self.returncode: int | None = None
        self._connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._connection.settimeout(START_SECONDS)
        self._connection.connect(server)
        socket.send_fds(self._connection, [json.dumps(request).encode()], streams)
        self.pid = int(self._connection.recv(32))

    def __del__(self) -> None:
        self._connection.close()

    def wait(self, timeout: float | None = None) -> int:
        if self.returncode is None:
            if not select.select([self._connection], [], [], timeout)[0]:
                raise TimeoutExpired(self.args, timeout)
            self.returncode = int(self._connection.recv(32))
        return self.returncode

    def poll(self) -> int | None:
        with suppress(TimeoutExpired):
            self.wait(0)
        return self.returncode

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


def Popen(  # noqa: N802 - the name in subprocess
    command: Sequence[str],
    *,
    stdin: IO[Any] | int,
    stdout: IO[Any],
    stderr: IO[Any],
    env: Mapping[str, str] | None = None,
    cwd: Path | None = None,
    start_new_session: bool = False,
) -> Forked | subprocess.Popen[bytes]:
    env = dict(os.environ if env is None else env)
    if (server := _server_for(command, env)) is None:
        return subprocess.Popen(
            command, stdin=stdin, stdout=stdout, stderr=stderr, env=env, cwd=cwd, start_new_session=start_new_session
        )
    words, folder = [os.fspath(word) for word in command], os.fspath(cwd or Path.cwd())
    request = {"command": words, "env": env, "cwd": folder, "new_session": start_new_session}
    with Path(os.devnull).open() as nothing:
        streams = [nothing if stdin == DEVNULL else stdin, stdout, stderr]
        return Forked(server, request, [stream.fileno() for stream in streams])


def run(
    command: Sequence[str],
    *,
    input: str,  # noqa: A002 - the name in subprocess
    timeout: float,
    env: Mapping[str, str] | None = None,
    cwd: Path | None = None,
    **_: bool,
) -> subprocess.CompletedProcess[str]:
    """Always captures the output as text, and checks no exit code."""
    with ExitStack() as stack:
        stdin, stdout, stderr = (stack.enter_context(tempfile.TemporaryFile("w+")) for _ in range(3))
        stdin.write(input)
        stdin.seek(0)
        process = Popen(command, stdin=stdin, stdout=stdout, stderr=stderr, env=env, cwd=cwd)
        stack.callback(process.wait)
        stack.callback(process.kill)
        code = process.wait(timeout)
        stdout.seek(0)
        stderr.seek(0)
        return subprocess.CompletedProcess(command, code, stdout.read(), stderr.read())


def _server_for(command: Sequence[str], env: Mapping[str, str]) -> str | None:
    """Returns the address of the server that can fork this command, if there is one."""
    if not env.get(ENV_FORKED) or list(command[:2]) != [sys.executable, "-m"]:
        return None
    chosen = json.loads(env[ENV_FORKED])
    if chosen["env"] != _read_at_start(env) or command[2] not in PROGRAMS:
        return None
    if not chosen["first"] and "run" in command and any(os.fspath(word).endswith("/n1/dwd.toml") for word in command):
        return None
    with _starting:
        if chosen["owner"] == os.getpid() and not _servers:
            _servers.extend(_start_server(one, f"{chosen['sockets']}/{one}") for one in set(PROGRAMS.values()))
    return f"{chosen['sockets']}/{PROGRAMS[command[2]]}"


def _start_server(program: str, address: str) -> subprocess.Popen[bytes]:
    """Requests wait in the backlog while the server imports."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(address)
        listener.listen()
        words = [program, str(listener.fileno()), " " * COMMAND_LINE_BYTES]
        return subprocess.Popen(
            [sys.executable, "-m", "tests.support.daemons.fork_server", *words],
            stdin=subprocess.PIPE,
            pass_fds=[listener.fileno()],
            cwd=Path(__file__).parents[3],
        )


@cache
def _sockets() -> tempfile.TemporaryDirectory[str]:
    """Only this user may enter the directory: whoever reaches a server can run programs."""
    return tempfile.TemporaryDirectory(prefix="dwd-tests-")


def _read_at_start(env: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in env.items() if name.startswith(READ_AT_START)}
