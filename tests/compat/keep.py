"""Keeps the surface, the data and the state hashes of a release in tests/compat/kept.

    python -m tests.compat.keep COMMIT

The kept releases are the commits 2b94c24 (0.1.0), 7b550ad2 (1.0.0), 3fa7dffb (1.1.0), 02b5cd89 (1.2.0),
c33f78fb (1.3.0), de12a7d8 (1.4.0) and 2c381da9b (1.5.0). It writes only the files that are missing.
It needs git, GNU tar, faketime and moto, which `make s3` installs.
The data is made under a clock that is far behind. So whatever expires or is collected with time has done so before the
data is first tested, and cannot surprise a test years later.
"""

import compileall
import lzma
import os
import re
import shutil
import subprocess
import sys
import tempfile
from importlib.metadata import distributions
from pathlib import Path

from tests.compat.make_data import MAKERS
from tests.compat.releases import KEPT, STATE_HASHES, SURFACE

ROOT = Path(__file__).resolve().parents[2]
SECONDS_BEHIND = 700 * 86_400
SLEEP = "import select, time\ntime.sleep = lambda seconds: select.select((), (), (), seconds) and None\n"
"""Under libfaketime 0.9.10, the `time.sleep` of Python 3.11 fails with EINVAL."""


def keep(commit: str, source: Path) -> None:
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True, check=True).stdout
    subprocess.run(["tar", "-x"], cwd=source, input=archive, check=True)
    _install_locked(source)
    for package in ("dwd", "dwctl"):
        compileall.compile_dir(source / package, quiet=1)
    kept = KEPT / _python("-m", "dwd.node.cli", "--version", cwd=source).split()[-1]
    kept.mkdir(exist_ok=True)
    if not (kept / SURFACE).exists():
        (kept / SURFACE).write_bytes(lzma.compress(_python("-m", "tools.surface", str(source), cwd=ROOT).encode()))
    for name in MAKERS:
        if not (kept / name).exists():
            _keep_data(source, kept / name)
    if not (kept / STATE_HASHES).exists():
        replay = shutil.copy(Path(__file__).with_name("replay.py"), source)
        (kept / STATE_HASHES).write_text(_python(str(replay), *map(str, sorted(KEPT.glob("*/*.tar.xz"))), cwd=source))


def _install_locked(source: Path) -> None:
    """Puts the libraries beside the source that it has locked, and that this environment lacks or has otherwise."""
    here = {f"{re.sub('[_.]', '-', one.name.lower())}=={one.version}" for one in distributions()}
    locked = re.findall(
        r"^([\w-]+)(?:\[.*\])?(==[^\s;]+) \\$", (source / "requirements.lock").read_text(), re.MULTILINE
    )
    if missing := sorted({name + pin for name, pin in locked} - here):
        _python(
            "-m", "pip", "install", "--disable-pip-version-check", "--no-deps", "--target", ".", *missing, cwd=source
        )


def _keep_data(source: Path, archive: Path) -> None:
    """The data names its directory, so that has a name which says nothing about this machine."""
    (source / "sitecustomize.py").write_text(SLEEP)
    with tempfile.TemporaryDirectory(prefix="dwd-", dir="/tmp") as data:
        run_behind(SECONDS_BEHIND, "tests.compat.make_data", archive.name, str(source), data)
        _pack(Path(data), archive)


def run_behind(seconds: int, module: str, *arguments: str) -> None:
    """Runs a module, and the daemons that it starts, under a clock that is behind. Raises CalledProcessError."""
    with tempfile.TemporaryDirectory() as site:
        (Path(site) / "sitecustomize.py").write_text(SLEEP)
        env = {"PYTHONPATH": site, "FAKETIME_DONT_FAKE_MONOTONIC": "1", "FAKETIME_FORCE_MONOTONIC_FIX": "0"}
        command = ("faketime", "-m", "-f", f"-{seconds}", sys.executable, "-m", module, *arguments)
        subprocess.run(command, cwd=ROOT, env=os.environ | env, check=True)


def _pack(data: Path, archive: Path) -> None:
    """Space that was only allocated becomes a hole, so that unpacking does not write it."""
    for path in data.rglob("*"):
        if path.is_file():
            content = path.read_bytes()
            os.truncate(path, len(content.rstrip(b"\0")))
            os.truncate(path, len(content))
    options = ("--sparse", "--sort=name", "--owner=0", "--group=0", "--numeric-owner")
    packed = subprocess.run(["tar", "-c", *options, "."], cwd=data, stdout=subprocess.PIPE, check=True).stdout
    archive.write_bytes(lzma.compress(packed, preset=9 | lzma.PRESET_EXTREME))


def _python(*arguments: str, cwd: Path) -> str:
    return subprocess.run([sys.executable, *arguments], cwd=cwd, stdout=subprocess.PIPE, text=True, check=True).stdout


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory(prefix="dwd-source-") as directory:
        keep(sys.argv[1], Path(directory))
