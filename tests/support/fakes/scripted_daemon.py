"""Plays the Python of a slot, at a hundredth of a daemon's cost: scripted_daemon.py SLOT ARGUMENTS...

SLOT/behaviour names what it does, and SLOT/COMMAND.json what it answers to a command. It notes its steps in the file
`journal` beside the slot, and holds the lock on `data` there as a daemon would.
"""

import _signal as signal  # type: ignore[import-not-found]  # `signal` and `socket` would triple the time of a start
import _socket as socket
import fcntl
import os
import sys

slot, *arguments = sys.argv[1:]


def read(name: str) -> str:
    with open(f"{slot}/{name}") as file:  # noqa: PTH123
        return file.read()


def note(step: str) -> None:
    with open(f"{slot}/../journal", "a") as journal:  # noqa: PTH123
        journal.write(f"{slot.rpartition('/')[2]} {step} {os.getpid()}\n")


def notify(message: bytes) -> None:
    socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(message, "\0" + os.environ["NOTIFY_SOCKET"][1:])


def serve(behaviour: str) -> None:
    if behaviour == "broken":
        sys.exit(2)
    while read("behaviour") == "loading":
        signal.sigtimedwait([], 0.01)
    note("loaded")
    os.write(0, b"\n")
    if not os.read(0, 1):
        sys.exit(1)
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    fcntl.flock(os.open(f"{slot}/../data", os.O_CREAT), fcntl.LOCK_EX | fcntl.LOCK_NB)
    note("went")
    if behaviour == "crashing":
        sys.exit(1)
    if behaviour == "impersonated" and os.fork() == 0:
        notify(b"READY=1")
        note("impersonated")
        os._exit(0)
    if behaviour not in {"unready", "impersonated"}:
        notify(b"READY=1\nSTATUS=serves")
    while not signal.sigtimedwait([signal.SIGTERM], 0.02) or behaviour == "stubborn":
        if "WATCHDOG_USEC" in os.environ:
            notify(b"WATCHDOG=1")
    note("stopped")


if "--standby" in arguments:
    serve(read("behaviour"))
else:
    note(arguments[2])
    while read("behaviour") == "loading":
        signal.sigtimedwait([], 0.01)
    sys.stdout.write(read(f"{arguments[2]}.json"))
