"""Static analysis beyond ruff: bandit, our own rules for semgrep, and a search for secrets. It calls nobody.

Run it through `make analyse`, which provides the tools. It prints a line for each finding, and exits 1 if there is any.
Every run also analyses `analysis/cases.py.txt`, and fails unless it finds exactly what is marked there.

Each finding is excused in one place:

    bandit    where ruff's rule of the same number is excused, or else by `# nosec B123 - why`
    semgrep   by `# nosemgrep: RULE - why`, on the line or above it
    secrets   by a line in `analysis/harmless.txt`
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatch
from pathlib import Path
from typing import Any, NamedTuple

from tools.tidy import GENERATED, ROOT, SHOWN, tracked

CASES = "tools/analysis/cases.py.txt"
RULES = "tools/analysis/rules.yaml"
HARMLESS = "tools/analysis/harmless.txt"
BANDIT_SKIPS = (
    "B404",  # importing subprocess; each use of it is judged
    "B608",  # SQL that is put together, which sql-from-values and tools/sql_rule judge more strictly
    "B105,B106,B107",  # passwords in the code, which ruff and the search for secrets tell with fewer false alarms
)
GUESSING = frozenset(
    {"Secret Keyword", "Hex High Entropy String", "Base64 High Entropy String", "Basic Auth Credentials"}
)
"""These detectors go by looks, and tests are full of hashes and made-up passwords. There only the others count."""
SUSPECT = re.compile(
    r"(?i:secret|passw|pwd|contrase|token|_key|key_|apikey|private key|_pass)|://\S+@|[0-9a-fA-F]{16}"
    r"|(?<![\w+/-])(?=[\w+/-]{20})(?:[\w+/-]*\d|[\w+/-]*[a-z][A-Z]{2})"
)
"""detect-secrets is slow, so it gets only the lines that name a credential or hold a long word that may be one."""


class Finding(NamedTuple):
    file: str
    line: int
    check: str
    text: str


def main() -> None:
    os.chdir(ROOT)
    names = [name for name in tracked(ROOT) if not name.startswith(f"{GENERATED}/")]
    code = [CASES, *(name for name in names if name.endswith(".py") and name.split("/")[0] in SHOWN)]
    with tempfile.TemporaryDirectory() as scratch, ThreadPoolExecutor(os.cpu_count()) as pool:
        runs = [
            pool.submit(semgrep, code, Path(scratch)),
            pool.submit(secrets, names, Path(scratch, "lines")),
            *(pool.submit(bandit, code[part::4]) for part in range(4)),
        ]
        found = sorted(against_cases([one for run in runs for one in run.result()], Path(CASES).read_text()))
    for one in found:
        print(f"{one.file}:{one.line}: {one.check}: {one.text}")
    if found:
        sys.exit(f"analyse: {len(found)} found; the top of tools/analyse.py says how to excuse one")
    print(f"analyse: nothing found in {len(code) - 1:,} modules, and no secret in {len(names):,} files")


def against_cases(found: Iterable[Finding], cases: str) -> Iterator[Finding]:
    """Yields all findings but the marked ones, and one for each mark that nothing found."""
    marks = ((number, line.partition("# finds: ")[2]) for number, line in enumerate(cases.splitlines(), start=1))
    wanted = {(CASES, number, check) for number, checks in marks for check in checks.split()}
    missed = set(wanted)
    for one in found:
        missed.discard(one[:3])
        if one[:3] not in wanted:
            yield one
    yield from (Finding(*mark, "this case was not found") for mark in missed)


def semgrep(code: list[str], scratch: Path) -> list[Finding]:
    """Scans a copy of the code without the keyword `lazy`, which semgrep cannot parse."""
    for name in (*code, RULES):
        (copy := scratch / "code" / name).parent.mkdir(parents=True, exist_ok=True)
        copy.write_text(re.sub(r"(?m)^lazy (?=import |from )", "", Path(name).read_text()))
    quiet = {"SEMGREP_SETTINGS_FILE": str(scratch / "settings.yml"), "SEMGREP_LOG_FILE": str(scratch / "log")}
    options = ("--metrics=off", "--disable-version-check", "--oss-only", "--scan-unknown-extensions", "--no-git-ignore")
    words = ("scan", *options, "--no-rewrite-rule-ids", "--timeout=0", "--jobs=1", "--json", "--config", RULES, *code)
    told = report("semgrep", *words, env=os.environ | quiet, cwd=scratch / "code")
    found = [
        Finding(one["path"], one["start"]["line"], one["check_id"], one["extra"]["message"]) for one in told["results"]
    ]
    return found + [Finding(one.get("path", RULES), 1, "semgrep", one["message"]) for one in told["errors"]]


def bandit(code: list[str]) -> list[Finding]:
    told = report("bandit", "--quiet", "--format=json", "--skip", ",".join(BANDIT_SKIPS), *code)
    ignores = tomllib.loads(Path("pyproject.toml").read_text())["tool"]["ruff"]["lint"]["per-file-ignores"]
    found = [Finding(os.path.normpath(one["filename"]), 1, "bandit", one["reason"]) for one in told["errors"]]
    for one in told["results"]:
        name = os.path.normpath(one["filename"])
        lines = Path(name).read_text().split("\n")[min(one["line_range"]) - 1 : max(one["line_range"])]
        if not is_excused_for_ruff(one["test_id"], name, lines, ignores):
            found.append(Finding(name, one["line_number"], one["test_id"], one["issue_text"]))
    return found


def is_excused_for_ruff(check: str, name: str, lines: list[str], ignores: dict[str, list[str]]) -> bool:
    """Ruff's S608 is bandit's B608, and so on."""
    rule = f"S{check[1:]}"
    in_file = any(fnmatch(name, pattern) and rule in rules for pattern, rules in ignores.items())
    return in_file or any(rule in line.partition("# noqa:")[2] for line in lines)


def secrets(names: list[str], scratch: Path) -> list[Finding]:
    numbers = {}
    for name in names:
        lines = [] if name.endswith(".lock") or name == HARMLESS else text_lines(Path(name))
        if suspects := {number: line for number, line in enumerate(lines, start=1) if SUSPECT.search(line)}:
            numbers[name] = list(suspects)
            (scratch / name).parent.mkdir(parents=True, exist_ok=True)
            (scratch / name).write_text("\n".join(suspects.values()) + "\n")
    options = ("--no-verify", "--all-files", "--disable-plugin", "IPPublicDetector")
    told = report("detect-secrets", "--cores", "1", "scan", *options, cwd=scratch)["results"]
    found = [
        Finding(name, numbers[name][one["line_number"] - 1], "secret", f"{one['type']}, {one['hashed_secret'][:12]}")
        for name, some in told.items()
        for one in some
        if not (name.startswith("tests/") and one["type"] in GUESSING)
    ]
    return list(unexcused(found, text_lines(Path(HARMLESS))))


def unexcused(found: list[Finding], lines: list[str]) -> Iterator[Finding]:
    """Yields the secrets that no line excuses, and a finding for each line that excuses nothing or gives no reason."""
    excused = set()
    for number, line in enumerate(lines, start=1):
        if not line or line.startswith("#"):
            continue
        file, digest, why = [*line.split(maxsplit=2), "", ""][:3]
        meant = {one for one in found if why and one.file == file and digest in {"*", one.text.split()[-1]}}
        if not meant:
            yield Finding(HARMLESS, number, "secret", "this line excuses nothing")
        excused |= meant
    yield from (one for one in found if one not in excused)


def text_lines(path: Path) -> list[str]:
    content = path.read_bytes()
    return [] if b"\0" in content else content.decode(errors="replace").replace("\r", "").split("\n")


def report(program: str, *words: str, **options: Any) -> Any:
    """Returns the JSON that a tool of this environment prints."""
    command = [str(Path(sys.executable).with_name(program)), *words]
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    if done.returncode not in {0, 1} or not done.stdout:
        sys.exit(f"{program} ended with {done.returncode}:\n{done.stderr}{done.stdout[:2000]}")
    return json.loads(done.stdout)


if __name__ == "__main__":
    main()
