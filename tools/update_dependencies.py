"""Makes a branch that updates the locks, and writes the text of its pull request.

    .venv/bin/python tools/update_dependencies.py [PACKAGE ...] [-- OPTIONS OF THE SCAN]

Without packages it updates all. It scans the locks before and after, so that the text names the vulnerabilities that
go, come and stay. It works in a tree of its own, changes nothing in yours, and pushes nothing.
"""

import argparse
import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from dwd.base.units import counted, join_first_few
from dwd.features.vulnerabilities.core.locks import parse_pins
from dwd.features.vulnerabilities.core.matcher import to_utc_date
from dwd.runtime.clock import SystemClock

ROOT = Path(__file__).resolve().parent.parent
TEXT = "dist/update-dependencies.md"
IGNORED = "tools/analysis/ignored-advisories.toml"

Pins = dict[tuple[str, str], str]
"""The version of each package, by lock and name."""


def main() -> None:
    words = sys.argv[1:]
    cut = words.index("--") if "--" in words else len(words)
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("packages", nargs="*", metavar="PACKAGE")
    parser.add_argument("--branch", default=f"update-dependencies-{to_utc_date(SystemClock().unix_ms())}")
    given = parser.parse_args(words[:cut])
    options = ["--pip-audit", str(ROOT / ".venv-security/bin/pip-audit"), *words[cut + 1 :]]
    if update(ROOT, given.branch, given.packages, options):
        print(f"made the branch {given.branch}; run `make check` on it, push it, and use {TEXT} for its pull request")
    else:
        print("the locks are up to date")


def update(root: Path, branch: str, packages: Sequence[str], options: Sequence[str]) -> bool:
    """Returns whether a pin changed. The branch is made last, so that a failure leaves none."""
    if run("git", "branch", "--list", branch, cwd=root):
        sys.exit(f"the branch {branch} exists: delete it, or name another with --branch")
    with tempfile.TemporaryDirectory() as scratch:
        tree, before, after = (Path(scratch, name) for name in ("tree", "before.json", "after.json"))
        run("git", "worktree", "add", "--detach", str(tree), cwd=root)
        try:
            old = pinned(tree)
            if unknown := sorted(set(packages) - {name for _, name in old}):
                sys.exit(f"no lock has {join_first_few(unknown)}")
            scan(tree, before, options)
            run("make", "lock", f"ONLY={' '.join(packages)}" if packages else "UPGRADE=1", cwd=tree)
            if (new := pinned(tree)) == old:
                return False
            text = "\n".join(pull_request(old, new, scan(tree, after, [*options, "--against", str(before)]))) + "\n"
            run("git", "commit", "--all", "--cleanup=whitespace", "--message", text, cwd=tree)
            run("git", "branch", branch, cwd=tree)
        finally:
            run("git", "worktree", "remove", "--force", str(tree), cwd=root)
    (root / TEXT).parent.mkdir(exist_ok=True)
    (root / TEXT).write_text(text)
    return True


def locks(tree: Path) -> list[Path]:
    return sorted(tree.glob("requirements*.lock"))


def pinned(tree: Path) -> Pins:
    return {
        (lock.name, one.name): one.version for lock in locks(tree) for one in parse_pins(lock.read_text(), lock.name)
    }


def scan(tree: Path, report: Path, options: Sequence[str]) -> Any:
    """Returns the report, whatever its verdict."""
    targets = [word for lock in locks(tree) for word in ("--lock", str(lock))]
    words = ("security", "scan", "--no-installed", *targets, "--ignore", str(tree / IGNORED), "--out", str(report))
    done = subprocess.run([sys.executable, "-m", "dwctl.main", *words, *options], capture_output=True, check=False)
    if not report.exists():
        sys.exit(done.stderr.decode())
    return json.loads(report.read_text())


def pull_request(old: Pins, new: Pins, report: Any) -> Iterator[str]:
    """Yields the lines of the text. The first is its title, and the subject of the commit."""
    changed = sorted(key for key in old | new if old.get(key) != new.get(key))
    names = sorted({name for _, name in changed})
    yield f"Update {', '.join(names) if len(names) < 3 else counted(len(names), 'locked package')}\n"
    yield "| lock | package | from | to |\n| --- | --- | --- | --- |"
    yield from (f"| {' | '.join(key)} | {old.get(key, 'none')} | {new.get(key, 'none')} |" for key in changed)
    yield f"\nThe verdict of the scan is now: {report['verdict']}."
    sections = {
        "This mends": map(_told, report["gone"]),
        "This brings": (_told(one) for one in report["findings"] if one["is_new"]),
        "These stay": (_told(one) for one in report["findings"] if not one["is_new"]),
        "The scan is incomplete": report["doubts"],
    }
    for title, lines in sections.items():
        if items := [f"* {line}" for line in lines]:
            yield "\n".join([f"\n{title}:\n", *items])


def _told(finding: Any) -> str:
    severity = finding["rating"]["severity"] if finding["rating"] else "unrated"
    return f"{finding['id']} ({severity}) in {finding['component']['name']} {finding['component']['version']}"


def run(*command: str, cwd: Path) -> str:
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"`{' '.join(command[:2])}` failed:\n{done.stdout}{done.stderr}")
    return done.stdout


if __name__ == "__main__":
    main()
