"""Starts, signals and waits for development daemons, using PID files and /proc."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from enum import Enum
from pathlib import Path

from dwctl.dev.layout import DevFolder, Supervision, daemon_names, load_plan
from dwctl.files import write_atomically
from dwd.base.errors import Conflict, DwError, Unavailable
from dwd.base.escaping import quote_for_shell

STOP_SECONDS = 15.0
COMMAND_SECONDS = 60.0
EXEC_SECONDS = 5.0
POLL_SECONDS = 0.05
LOG_TAIL_LINES = 15


class ProcessState(Enum):
    RUNNING = "running"
    PAUSED = "paused"
    STOPPED = "stopped"


def daemon(*arguments: str) -> list[str]:
    """Builds a command line that runs `dwd` with these arguments, using dwctl's own Python interpreter."""
    return [sys.executable, "-m", "dwd.node.cli", *arguments]


def load_supervision(folder: DevFolder) -> Supervision | None:
    """Returns the supervisor settings from the cluster's saved plan, or None if the nodes run without supervisors.

    A supervisor is a parent process that can switch its node to another release.
    """
    return load_plan(folder).supervision if folder.plan.exists() else None


def _build_run_command(folder: DevFolder) -> list[str]:
    if (settings := load_supervision(folder)) is None:
        return daemon("run")
    return daemon("slot", "run", "--slots", settings.slots, "--initial", settings.release)


def run_daemon_command(*arguments: str, stdin: str = "", supervision: Supervision | None = None) -> str:
    """Runs a short `dwd` command and returns its output. If the command fails, raises DwError with its message.

    Pass secrets through `stdin`, because any user can see arguments. If `supervision` is given, the command uses the
    dwd release that the cluster was created with.
    """
    command = daemon(*arguments)
    if supervision is not None:
        command[:1] = [f"{supervision.slots}/{supervision.release}/bin/python", "-P"]
    try:
        result = subprocess.run(
            command, capture_output=True, text=True, check=False, timeout=COMMAND_SECONDS, input=stdin
        )
    except subprocess.TimeoutExpired as error:
        raise Unavailable(
            "dev.command_hangs",
            f"dwd {arguments[0]} took more than {COMMAND_SECONDS:.0f} s",
            hint="run the same command again",
        ) from error
    if result.returncode != 0:
        text = (result.stderr or result.stdout).strip()
        raise DwError(
            "dev.command_failed",
            f"dwd {arguments[0]} failed: {text[-2_000:]}",
            hint="fix the error, then run the same command again",
        )
    return result.stdout


def live_pid(folder: DevFolder, name: str) -> int | None:
    """Returns the daemon's PID, or None if it has exited or another program has reused the PID."""
    try:
        pid = int(folder.pid_file(name).read_text())
        command = Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError, ValueError:
        return None
    is_this_node = str(folder.config(name).resolve()).encode() in command
    return pid if is_this_node and _read_state_letter(pid) not in {"Z", "X", ""} else None


def recover_pid_files(folder: DevFolder, names: list[str]) -> None:
    """Finds running daemons that have no valid PID file, and writes that file.

    The file is missing if dwctl was killed just after it started the daemon.
    """
    missing = {str(folder.config(n).resolve()).encode(): n for n in names if live_pid(folder, n) is None}
    for entry in Path("/proc").glob("[0-9]*") if missing else ():
        try:
            arguments = (entry / "cmdline").read_bytes().split(b"\0")
        except OSError:
            continue  # it ended meanwhile
        name = next((missing[argument] for argument in arguments if argument in missing), None)
        if name is not None and b"run" in arguments and b"--standby" not in arguments:  # not a supervisor's child
            write_atomically(folder.pid_file(name), f"{entry.name}\n")


def _read_state_letter(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except OSError, IndexError:
        return ""


def process_state(folder: DevFolder, name: str) -> ProcessState:
    pid = live_pid(folder, name)
    if pid is None:
        return ProcessState.STOPPED
    return ProcessState.PAUSED if _read_state_letter(pid) == "T" else ProcessState.RUNNING


def start(folder: DevFolder, name: str, command: Sequence[str] = ()) -> int:
    """Starts the node's daemon in a new session unless it is running, and returns its PID.

    `command` defaults to `dwd run`, and `--config FILE` is appended. A custom command must contain the argument `run`.
    """
    recover_pid_files(folder, [name])
    if (pid := live_pid(folder, name)) is not None:
        return pid
    with folder.log(name).open("ab") as log:
        process = subprocess.Popen(
            [*(command or _build_run_command(folder)), "--config", str(folder.config(name).resolve())],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
            cwd=folder.node(name),
        )
    write_atomically(folder.pid_file(name), f"{process.pid}\n")
    # Linux shows the command line a moment after Popen returns. Until then, the daemon would count as exited.
    deadline = time.monotonic() + EXEC_SECONDS
    while live_pid(folder, name) is None and process.poll() is None and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)
    return process.pid


def signal_node(folder: DevFolder, name: str, number: signal.Signals) -> None:
    """Signals the node's daemon, or the whole process group if the node runs under a supervisor.

    Raises Unavailable if the node is not running.
    """
    pid = live_pid(folder, name)
    if pid is None:
        raise Unavailable(
            "dev.not_running",
            f"{name} is not running",
            hint=f"start it: dwctl dev start {name} --dir {quote_for_shell(folder.root)}",
        )
    try:
        (os.kill if load_supervision(folder) is None else os.killpg)(pid, number)
    except ProcessLookupError as error:
        raise Unavailable("dev.not_running", f"{name} has just exited", hint=f"see {folder.log(name)}") from error


def wait_for_exit(folder: DevFolder, names: list[str], seconds: float) -> list[str]:
    """Waits for the daemons to exit, and returns the names of those still running."""
    deadline = time.monotonic() + seconds
    while (left := [n for n in names if live_pid(folder, n) is not None]) and time.monotonic() < deadline:
        _reap()
        time.sleep(POLL_SECONDS)
    return left


def _reap() -> None:
    """Reaps exited children of this process, which would otherwise look alive as zombies."""
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            continue
    except ChildProcessError:
        return


def stop(folder: DevFolder, names: list[str]) -> list[str]:
    """Stops the daemons, and returns the names of those that needed SIGKILL.

    Each daemon gets SIGTERM, and SIGCONT in case it is paused. SIGKILL follows after STOP_SECONDS.
    """
    recover_pid_files(folder, names)
    for name in names:
        _signal_if_running(folder, name, signal.SIGTERM)
        _signal_if_running(folder, name, signal.SIGCONT)
    stubborn = wait_for_exit(folder, names, STOP_SECONDS)
    for name in stubborn:
        _signal_if_running(folder, name, signal.SIGKILL)
    wait_for_exit(folder, stubborn, STOP_SECONDS)
    return stubborn


def _signal_if_running(folder: DevFolder, name: str, number: signal.Signals) -> None:
    """Signals the node's daemon, and ignores one that has already exited."""
    pid = live_pid(folder, name)
    if pid is not None:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def log_tail(folder: DevFolder, name: str) -> str:
    """Returns the last lines the daemon logged, for error messages."""
    try:
        return "\n".join(folder.log(name).read_text(errors="replace").splitlines()[-LOG_TAIL_LINES:])
    except OSError:
        return ""


def require_down(folder: DevFolder, how: str) -> None:
    """Raises Conflict if any daemon is running. `how` ends the message "this cluster is running ..."."""
    if any(live_pid(folder, name) for name in daemon_names(folder)):
        hint = f"stop it first: `dwctl dev down --dir {quote_for_shell(folder.root)}`"
        raise Conflict("dev.running", f"this cluster is running {how}", hint=hint)
