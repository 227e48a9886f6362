"""Switches a node's binary by calling a hook, which is a program that the operator supplies.

The hook runs on the node that runs the upgrade job, and is called as:

    HOOK NODE RELEASE HOST

No argument contains a space or begins with a dash. The hook must follow these rules:
* It exits with 0 once the switch will survive any crash, or with 75 to request a retry. Any other exit code fails that
  node's upgrade.
* It does nothing if the node already runs that release.
* The environment variable SWITCH_EXPIRES holds a deadline in Unix seconds. After it, the hook should switch nothing and
  exit with 75.
"""

import asyncio
import os
import re
import signal
import subprocess
import tempfile
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Unavailable
from dwd.base.releases import Release
from dwd.base.units import KIB
from dwd.features.upgrade.ports import SWITCH_VALID_SECONDS, Confirm, confirm_always
from dwd.meta.core.control.rows import NodeRow
from dwd.runtime.processes import wait_for_exit

RUN_SECONDS = 300.0
_INHERITED_VARIABLES = ("PATH", "HOME", "LANG", "USER")
"""The variables that the hook inherits. Others may hold secrets or the daemon's systemd socket."""
_SAFE_ARGUMENT = re.compile(r"[\w:][\w.:%-]*", re.ASCII)
"""Matches arguments that are safe to pass to a hook.

A node chooses its own name and address, and a hook may pass them to ssh, which parses options and runs a shell.
"""

_log = structlog.get_logger("dwd.upgrade")


class HookSwitcher:
    """A `Switcher` that changes a node's release by running the operator's hook program."""

    def __init__(self, program: Path, clock: Clock, *, seconds: float = RUN_SECONDS) -> None:
        self._program, self._clock, self._seconds = program, clock, seconds

    def sequence(self, nodes: Sequence[NodeRow], *, back: bool) -> None:
        """Returns None, because a hook can switch nodes in any order."""

    async def look(self, node: NodeRow) -> None:
        """Returns None, because a hook cannot report what is installed. Only the node's daemon knows its release."""

    async def examine(self, node: NodeRow, release: Release) -> None:
        """Returns None, because a release cannot be tested on the node before the hook has installed it."""

    async def switch(self, node: NodeRow, release: Release, confirm: Confirm = confirm_always) -> None:
        """Runs the hook to switch the node to `release`.

        The hook's output goes only to this node's log. It is left out of failure reasons, which every operator can
        read.
        """
        host = node.addresses.grpc.rpartition(":")[0].strip("[]")
        if not (_SAFE_ARGUMENT.fullmatch(node.name) and _SAFE_ARGUMENT.fullmatch(host)):
            hint = "use only letters, digits and `._:%-`, or switch that node manually"
            raise Conflict("upgrade.hook_refused", "the node's name or host is not safe to pass to a hook", hint=hint)
        expires = int(self._clock.unix_ms() / 1000 + SWITCH_VALID_SECONDS)
        await confirm()
        try:
            code, output = await self._run(str(self._program), node.name, str(release), host, expires=expires)
        except TimeoutError:
            raise _make_hook_error(f"timed out after {self._seconds:g} s") from None
        except OSError as error:
            raise _make_hook_error(f"cannot be run: {error.strerror}") from None
        _log.info("upgrade hook finished", node=node.name, release=str(release), code=code, said=output)
        if code == os.EX_TEMPFAIL:
            raise Unavailable("upgrade.hook_busy", "the hook requested a retry")
        if code:
            raise _make_hook_error(f"exited with status {code}")

    async def _run(self, *words: str, expires: int) -> tuple[int, str]:
        """Runs the hook, and returns its exit code and the end of its output.

        The hook keeps running if this task is canceled or this daemon exits. The hook itself may have stopped this
        daemon, and it must still start the daemon again.
        """
        environment = {name: os.environ[name] for name in _INHERITED_VARIABLES if name in os.environ}
        environment["SWITCH_EXPIRES"] = str(expires)
        with tempfile.TemporaryFile() as out:
            if self._clock.unix_ms() >= expires * 1000:
                raise Unavailable("upgrade.request_expired", "the request expired before the hook was started")
            # The event loop's subprocess API would fork the daemon while gRPC threads are running.
            child = subprocess.Popen(  # noqa: ASYNC220, S603 - dwd.toml names the program, and no shell reads the words
                words, env=environment, stdin=subprocess.DEVNULL, stdout=out, stderr=out, start_new_session=True
            )
            try:
                async with asyncio.timeout(self._seconds):
                    code = await wait_for_exit(child)
            except TimeoutError:
                with suppress(ProcessLookupError):
                    os.killpg(child.pid, signal.SIGKILL)
                await wait_for_exit(child)
                raise
            out.seek(max(0, out.tell() - KIB))
            return code, out.read(KIB).decode(errors="replace").strip()


def _make_hook_error(how: str) -> Conflict:
    return Conflict("upgrade.hook_failed", f"the hook {how}", hint="see the log of the node that ran the job")
