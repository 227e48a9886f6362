"""The two ways in which a row does not pass, and the running of the programs that prepare one."""

import subprocess
from pathlib import Path

PROGRAM_SECONDS = 900


class Failed(Exception):
    """Something does not work that should."""


class NotRun(Exception):
    """This machine lacks what the row needs."""


def run(*command: str | Path) -> str:
    """Runs a program and returns its standard output. Raises Failed."""
    words = [str(word) for word in command]
    try:
        done = subprocess.run(words, capture_output=True, text=True, check=False, timeout=PROGRAM_SECONDS)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Failed(str(error)) from error
    if done.returncode:
        raise Failed(f"{Path(words[0]).name} exited with {done.returncode}: {(done.stderr or done.stdout).strip()}")
    return done.stdout.strip()
