"""Controls the template process: a fork server that has imported all libraries, and forks a worker for each query.

Invariant: the template reaps a worker only after the daemon has told it to end that worker. Until then, the kernel
cannot give the worker's pid to another process.
"""

import asyncio
import itertools
import os
import shutil
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

from dwd.base.frozen import frozen
from dwd.base.version import VERSION
from dwd.features.sql.core.frames import COMMAND, LANES
from dwd.features.sql.engine.channel import Channel, has_hung_up
from dwd.runtime.processes import is_zombie, wait_for_exit

EXIT_SECONDS = 5.0
_INHERITED = ("LD_LIBRARY_PATH", "PYTHONDONTWRITEBYTECODE")
"""The environment variables passed to the template process, because Python may need them to start.

The template clears them once it is running.
"""


@frozen
class Worker:
    """A process that runs one query."""

    number: int
    line: Channel
    lanes: tuple[Channel, ...]
    ordered_at: float


class Template:
    """Starts the template process and sends it commands.

    Commands have no replies. Sending a command therefore cannot be canceled halfway, and never waits for the template
    to finish starting.
    """

    def __init__(self, directory: Path, *, low_priority: bool) -> None:
        """Starts the template process. Raises OSError if it cannot be started."""
        self._numbers = itertools.count(1)
        self._directory = directory
        with ExitStack() as failing:
            self._control, child_end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
            failing.callback(self._control.close)
            with child_end:
                self._process = _spawn(child_end, directory, low_priority=low_priority)
            failing.pop_all()
        self._control.setblocking(False)

    @property
    def alive(self) -> bool:
        """Whether the template process is running.

        An open control socket does not prove that. After the template exits, one of its threads or a newly forked
        worker may briefly keep the socket open.
        """
        return not (has_hung_up(self._control) or is_zombie(self._process.pid))

    async def died_of_illegal_instruction(self) -> bool:
        if self.alive:
            return False
        with suppress(TimeoutError):
            await asyncio.wait_for(wait_for_exit(self._process), EXIT_SECONDS)
        return self._process.poll() == -signal.SIGILL

    def fork(self, now: float) -> Worker:
        """Requests a new worker, which sends READY on its control socket once it has started. Raises OSError."""
        number = next(self._numbers)
        with ExitStack() as theirs, ExitStack() as failing:
            channels, descriptors = [], []
            for _ in range(1 + LANES):
                daemon_end, worker_end = socket.socketpair()
                failing.enter_context(daemon_end)
                descriptors.append(theirs.enter_context(worker_end).fileno())
                channels.append(Channel(daemon_end))
            socket.send_fds(self._control, [COMMAND.pack(True, number)], descriptors)
            failing.pop_all()
        return Worker(number=number, line=channels[0], lanes=tuple(channels[1:]), ordered_at=now)

    def end(self, worker: Worker) -> None:
        """Tells the template to kill the worker and remove its temporary files. It is safe to call twice."""
        try:
            self._control.send(COMMAND.pack(False, worker.number))
        except BlockingIOError:
            self._process.kill()  # it takes no more commands, and its workers die with it
        except OSError:
            pass  # it has ended, and its workers with it

    def discard(self, worker: Worker) -> None:
        """Ends a worker and closes its sockets. Nobody may be waiting on them."""
        self.end(worker)
        for channel in (worker.line, *worker.lanes):
            channel.close()

    def hang_up(self) -> None:
        """Closes the control socket, which makes the template kill its workers, clean up and exit.

        The same happens if the daemon dies.
        """
        self._control.close()

    async def close(self) -> None:
        self.hang_up()
        try:
            with suppress(TimeoutError):
                await asyncio.wait_for(wait_for_exit(self._process), EXIT_SECONDS)
        finally:
            self._process.kill()
        if self._process.poll() != 0:  # it could not remove the spills, which hold what queries have read
            await asyncio.to_thread(shutil.rmtree, self._directory / str(self._process.pid), ignore_errors=True)


def _spawn(control: socket.socket, directory: Path, *, low_priority: bool) -> subprocess.Popen[bytes]:
    arguments = [VERSION, str(control.fileno()), str(directory.absolute()), str(int(low_priority))]
    inherited = {name: os.environ[name] for name in _INHERITED if name in os.environ}
    return subprocess.Popen(  # noqa: S603 - this interpreter, and no argument comes from outside
        [sys.executable, "-P", "-m", "dwd.features.sql.worker", *arguments],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        pass_fds=(control.fileno(),),
        env={**inherited, "PYTHONPATH": os.pathsep.join(sys.path)},
        # Ctrl-C is for the daemon. A separate session would also get a separate CPU share.
        process_group=0,
    )
