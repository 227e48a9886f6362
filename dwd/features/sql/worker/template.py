"""Runs the template process, a fork server that starts, kills and cleans up SQL worker processes for the daemon.

Invariants:
* The template never sees a query or its data, so a worker cannot inherit another query's data.
* The template has only one thread, so it can fork safely.
"""

import os
import select
import shutil
import signal
import socket
import traceback
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

from dwd.features.sql.core.frames import COMMAND, LANES, Protection
from dwd.features.sql.worker import sandbox
from dwd.features.sql.worker.pipeline import WorkerState, serve_one_query
from dwd.runtime.processes import POLL_SECONDS


class Template:
    """The fork server. `isolated` means that this process has no network access."""

    def __init__(self, control: socket.socket, directory: Path, *, isolated: bool, low_priority: bool) -> None:
        self._control = control
        self._protections = {Protection.NO_NETWORK} if isolated else set()
        self._low_priority = low_priority
        self._state = WorkerState()
        self._workers: dict[int, int] = {}
        self._dying: dict[int, int] = {}
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        for leftover in directory.iterdir():  # a node that was killed could not clean up
            shutil.rmtree(leftover, ignore_errors=True)
        self._directory = directory / str(os.getpid())
        self._directory.mkdir(mode=0o700, exist_ok=True)

    def serve(self) -> NoReturn:
        """Handles commands until the daemon disconnects or dies, and then cleans up and exits."""
        while self._handle_command():
            self._reap(os.WNOHANG)
        for number in tuple(self._workers):
            self._kill(number)
        self._reap(0)
        shutil.rmtree(self._directory, ignore_errors=True)
        os._exit(0)

    def _handle_command(self) -> bool:
        poll = select.poll()
        poll.register(self._control, select.POLLIN)
        if not poll.poll(POLL_SECONDS * 1000 if self._dying else None):
            return True
        command, descriptors, _, _ = socket.recv_fds(self._control, COMMAND.size, 1 + LANES)
        if not command:
            return False
        fork, number = COMMAND.unpack(command)
        if fork:
            self._fork(number, descriptors)
        else:
            self._kill(number)
        return True

    def _fork(self, number: int, descriptors: list[int]) -> None:
        try:
            (self._directory / str(number)).mkdir(mode=0o700, parents=True)
            if (process := os.fork()) == 0:
                self._run_worker(number, descriptors)
            self._workers[number] = process
        except OSError:
            traceback.print_exc()  # for the daemon's log; the daemon itself sees the socket close
        finally:
            for descriptor in descriptors:
                os.close(descriptor)

    def _run_worker(self, number: int, descriptors: list[int]) -> NoReturn:
        try:
            self._control.close()
            protections = sandbox.confine_process(
                self._directory / str(number), descriptors, low_priority=self._low_priority
            )
            line, *lanes = (socket.socket(fileno=descriptor) for descriptor in descriptors)
            self._state.daemon.attach(line, lanes)
            serve_one_query(self._state, frozenset(protections | self._protections))
        finally:
            os._exit(0)

    def _kill(self, number: int) -> None:
        if (process := self._workers.pop(number, None)) is not None:
            os.kill(process, signal.SIGKILL)
            with suppress(ProcessLookupError):  # it has not made its group yet
                os.killpg(process, signal.SIGKILL)
            self._dying[number] = process

    def _reap(self, options: int) -> None:
        for number, process in tuple(self._dying.items()):
            if os.waitpid(process, options)[0]:
                del self._dying[number]
                shutil.rmtree(self._directory / str(number), ignore_errors=True)
