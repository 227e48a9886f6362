"""Builds the wheels that upgrades are proved with: past releases, this tree, and patched copies of this tree.

    python -m perf.upgrade.wheels [RELEASE ...]

A wheel is kept in dist/proof under the hash of all that went into it, so it is built again only after a change.
"""

import argparse
import fcntl
import hashlib
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from dwd.base.releases import THIS as THIS_RELEASE

ROOT = Path(__file__).resolve().parents[2]
CACHE = ROOT / "dist" / "proof"
PATCHES = Path(__file__).with_name("patches")
PACKED = ("dwd", "dwctl", "docs", "pyproject.toml", "README.md", "LICENSE")

COMMITS = {
    "1.0.0": "7b550ad2",
    "1.1.0": "3fa7dffb",
    "1.2.0": "02b5cd89",
    "1.3.0": "c33f78fb",
    "1.4.0": "de12a7d8",
    "1.5.0": "2c381da9b",
}
"""One release of each earlier series, the oldest first."""
TAGGED = list(COMMITS)[-1]
"""It is of the series before this tree's, so a rolling upgrade begins there."""
THIS = str(THIS_RELEASE)
NEXT = "2.1.0"
SLOW, LEAKING, CRASHING, FAILING = (f"{THIS_RELEASE.series}.{THIS_RELEASE.patch + step}" for step in range(1, 5))
PATCHED = {NEXT: "next", SLOW: "slow", LEAKING: "leaking", CRASHING: "crashing", FAILING: "failing"}
"""The releases that were never made, with the names of their patches."""
POISON = "poison"
"""A daemon of CRASHING ends when it is asked for an object of this name."""


class NotBuilt(Exception):
    """The source of a release cannot be had, or does not build."""


def wheel(release: str) -> Path:
    """Returns the wheel of a release that this module names. Raises NotBuilt."""
    if release in COMMITS:
        commit = tagged_commit(release)
        return _cached(release, commit, partial(_export_for_newer_libraries, commit))
    names = _files_of_tree()
    digest = hashlib.sha256()
    for path in [*(ROOT / name for name in names), *([patch_of(release)] if release != THIS else [])]:
        digest.update(f"{path.relative_to(ROOT)}\0{path.stat().st_size}\0".encode() + path.read_bytes())
    return _cached(release, digest.hexdigest(), partial(export_tree, release))


def patch_of(release: str) -> Path:
    return PATCHES / f"{PATCHED[release]}.patch"


def tagged_commit(release: str = TAGGED) -> str:
    """Returns the commit of a past release. A clone may have come without tags. Raises NotBuilt in a shallow one."""
    for name in (f"v{release}", COMMITS[release]):
        found = subprocess.run(
            ["git", "rev-parse", "--verify", "--quiet", f"{name}^{{commit}}"],
            cwd=ROOT,
            capture_output=True,
            check=False,
        )
        if found.returncode == 0:
            return found.stdout.decode().strip()
    raise NotBuilt(f"this clone lacks v{release}; fetch it: git fetch --unshallow --tags")


def export_commit(commit: str, target: Path) -> None:
    """Writes the source of a commit into a directory, so that it runs on this Python.

    Some builds of Python lack a socket constant that releases up to 1.5 need for a download that waits for its client.
    """
    archive = _run("git", "archive", commit, *PACKED, cwd=ROOT)
    _run("tar", "-x", cwd=target, stdin=archive)
    for path in target.glob("dwd/**/send_queue.py"):
        path.write_text(path.read_text().replace("socket.TCP_NOTSENT_LOWAT", "25"))


def _export_for_newer_libraries(commit: str, target: Path) -> None:
    """Drops the upper bounds of a past release's requirements. Its slot borrows this environment's libraries."""
    export_commit(commit, target)
    project = target / "pyproject.toml"
    project.write_text(re.sub(r',<[\d.]+"', '"', project.read_text()))


def apply_patch(release: str, source: Path, *options: str) -> None:
    """Applies the patch of a release to a tree. Raises NotBuilt when the tree has moved away from the patch."""
    try:
        _run("git", "apply", *options, str(patch_of(release)), cwd=source)
    except NotBuilt as error:
        raise NotBuilt(f"{patch_of(release).relative_to(ROOT)} no longer fits this tree: {error}") from None


def _files_of_tree() -> list[str]:
    listed = _run("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", *PACKED, cwd=ROOT).decode()
    return sorted({name for name in listed.split("\0") if (ROOT / name).is_file()})


def export_tree(release: str, target: Path) -> None:
    """Writes the source of this tree into a directory, patched unless `release` is this tree's own."""
    for name in _files_of_tree():
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, target / name)
    if release == THIS:
        return
    apply_patch(release, target)
    version = target / "dwd" / "base" / "version.py"
    version.write_text(version.read_text().replace(f'"{THIS}"', f'"{release}"'))


def _cached(release: str, digest: str, export: Callable[[Path], None]) -> Path:
    kept = CACHE / f"{release}-{digest[:16]}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{release}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not kept.exists():
            # The source lies outside of the repository, whose ignored files git and hatchling would leave out.
            with tempfile.TemporaryDirectory() as source, tempfile.TemporaryDirectory(dir=CACHE) as scratch:
                export(Path(source))
                built = Path(scratch) / "built"
                _run(sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(built), cwd=Path(source))
                built.rename(kept)
            for stale in set(CACHE.glob(f"{release}-*")) - {kept}:
                shutil.rmtree(stale, ignore_errors=True)
        return next(kept.glob(f"dwd-{release}-*.whl"))


def _run(*command: str, cwd: Path, stdin: bytes = b"") -> bytes:
    done = subprocess.run(command, cwd=cwd, input=stdin, capture_output=True, check=False)
    if done.returncode:
        raise NotBuilt(f"`{' '.join(command)}` failed:\n{done.stderr.decode(errors='replace')}")
    return done.stdout


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("releases", nargs="*", help="build only these")
    options = parser.parse_args()
    for asked in options.releases or (*COMMITS, THIS, *PATCHED):
        print(wheel(asked).relative_to(ROOT))
