"""What the demos of regions and of recovery share: commands shown as an operator types them, and known contents."""

import hashlib
import os
import shlex
import subprocess
import sys
from pathlib import Path

from rich.console import Console

from perf.harness.cluster import DWCTL

COMMAND_SECONDS = 300.0
SIZES = (2_000, 50_000, 300_000)
console = Console(highlight=False, markup=False, soft_wrap=True)


def content(key: str) -> bytes:
    """Returns the bytes that belong under a key."""
    stream = hashlib.shake_128(key.encode())
    return stream.digest(SIZES[stream.digest(1)[0] % len(SIZES)])


def show(folder: Path, command: str) -> None:
    """Runs dwctl in a folder before the reader's eyes, and ends the demo when it fails."""
    console.print(f"\n$ dwctl {command}", style="cyan")
    environment = {**os.environ, "XDG_CONFIG_HOME": str(folder / "home"), "DWCTL_CLUSTER": ""}
    words = [*DWCTL, *shlex.split(command)]
    done = subprocess.run(words, cwd=folder, env=environment, check=False, timeout=COMMAND_SECONDS)
    if done.returncode:
        sys.exit(f"the command exited with status {done.returncode}")
