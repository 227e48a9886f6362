"""Write the locks, pinned and with hashes: `requirements.lock`, every dependency of pyproject.toml with its development
group; `requirements-s3.lock`, the clients of `make s3`; and `requirements-security.lock`, the tools of `make analyse`.
`requirements-ldap.lock` has the extra of that name, which needs a compiler.

Run it through `make lock`, which provides uv. The files name no registry and no path: pip takes the packages
from wherever it is configured to, and the hashes hold whichever that is. `--runtime` prints the part that the daemon
needs to run, for images; it asks the installed packages what they need, so the lock must be installed.
"""

import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Callable
from importlib import metadata
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import NormalizedName, canonicalize_name

ROOT = Path(__file__).resolve().parent.parent
LOCK = ROOT / "requirements.lock"
APART = ("s3", "security", "ldap")
"""These dependency groups and extras have a lock of their own."""
PYTHONS = {"requirements-s3.lock": "3.14"}
"""The locks that are not for this interpreter. pyproject.toml says why."""
HEADER = "# Written by `make lock` from pyproject.toml; do not edit.\n"


def requirements(pyproject: str) -> list[str]:
    """What the project needs to build, to run and to be developed, in a stable order."""
    tables = tomllib.loads(pyproject)
    groups = (
        tables["build-system"]["requires"],
        tables["project"]["dependencies"],
        tables["dependency-groups"]["dev"],
    )
    return sorted({requirement for group in groups for requirement in group})


def locks(pyproject: str) -> dict[Path, list[str]]:
    """Every lock file, and what it must satisfy."""
    tables = tomllib.loads(pyproject)
    groups = tables["dependency-groups"] | tables["project"]["optional-dependencies"]
    return {LOCK: requirements(pyproject)} | {ROOT / f"requirements-{group}.lock": groups[group] for group in APART}


def compiled(wanted: list[str], lock: Path, *, upgrade: list[str]) -> str:
    """Returns uv's answer, without the annotations that would name the scratch input. What `lock` pins already
    stays as it is, unless `upgrade` holds uv's options that ask for more.
    """
    with tempfile.TemporaryDirectory() as folder:
        # uv reads the pins of the file that it writes.
        scratch = Path(folder) / lock.name
        shutil.copy(lock, scratch)
        command = [
            *(sys.executable, "-m", "uv", "pip", "compile", "-", "--output-file", str(scratch)),
            *("--generate-hashes", "--no-header", "--no-annotate", "--quiet", "--python", sys.executable),
            *(("--python-version", PYTHONS[lock.name]) if lock.name in PYTHONS else ()),
            *(() if "ldap" in lock.name else ("--only-binary", ":all:")),
            *upgrade,
        ]
        done = subprocess.run(command, input="\n".join(wanted), capture_output=True, text=True, check=False, cwd=ROOT)
        if done.returncode != 0:
            sys.exit(done.stderr)
        return scratch.read_text()


def runtime(pyproject: str, lock: str, needs: Callable[[str], list[str]]) -> str:
    """The blocks of `lock` for the project's dependencies and whatever those need, by `needs`."""
    blocks = {canonicalize_name(block.split("==")[0]): block for block in re.split(r"(?m)^(?=[a-zA-Z])", lock)[1:]}
    waiting = [Requirement(line) for line in tomllib.loads(pyproject)["project"]["dependencies"]]
    reached: set[tuple[NormalizedName, str]] = set()
    while waiting:
        requirement = waiting.pop()
        name = canonicalize_name(requirement.name)
        for extra in sorted({"", *requirement.extras}):
            if (name, extra) in reached:
                continue
            reached.add((name, extra))
            found = [Requirement(line) for line in needs(name)]
            waiting += [one for one in found if one.marker is None or one.marker.evaluate({"extra": extra})]
    return "".join(blocks[name] for name in sorted({name for name, _ in reached}))


def main() -> None:
    pyproject = (ROOT / "pyproject.toml").read_text()
    if "--runtime" in sys.argv[1:]:
        print(runtime(pyproject, LOCK.read_text(), lambda name: metadata.requires(name) or []), end="")
        return
    for lock, wanted in locks(pyproject).items():
        lock.write_text(HEADER + compiled(wanted, lock, upgrade=sys.argv[1:]))


if __name__ == "__main__":
    main()
