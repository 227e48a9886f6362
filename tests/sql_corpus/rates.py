"""Prints how often the injection watch is wrong on both corpora, and fails outside the aims: `make sql-guard`."""

import argparse
import sys
from collections import Counter
from collections.abc import Iterable
from pathlib import Path

from dwd.features.sql.core.statements import Statement
from dwd.features.sql.guard.watch import detect_injections
from tests.sql_corpus import sqlmap
from tests.sql_corpus.attacks import attacks
from tests.sql_corpus.ordinary import statements

FALSE_POSITIVES_MAX = 0.001
DETECTION_MIN = 0.99


def flagged(title: str, corpus: Iterable[tuple[str, Statement]], *, show: bool | None) -> dict[str, float]:
    """Prints and returns the share of each part that has findings. Statements with the verdict `show` are listed."""
    total, found = Counter[str](), Counter[str]()
    for part, statement in corpus:
        findings = detect_injections(statement)
        total.update((part, "all"))
        found.update((part, "all") if findings else ())
        if bool(findings) is show:
            print(part, repr(statement.text), dict(statement.parameters), *(one.technique for one in findings))
    print(f"\n{title:<28}{'statements':>11}{'flagged':>9}{'rate':>10}")
    for part in sorted(total, key=lambda part: (part == "all", part)):
        print(f"  {part:<26}{total[part]:>11,}{found[part]:>9,}{found[part] / total[part]:>10.2%}")
    return {part: found[part] / total[part] for part in total}


def measure(*, show: bool) -> bool:
    false = flagged("Ordinary", statements(), show=True if show else None)
    parts = ((f"{attack.technique} in {attack.place}", attack.statement) for attack in attacks())
    detected = flagged("Attacks", parts, show=False if show else None)
    met = max(false.values()) <= FALSE_POSITIVES_MAX and detected["all"] >= DETECTION_MIN
    print(f"\nFalse positives: {false['all']:.3%} (aim: at most {FALSE_POSITIVES_MAX:.1%}, in each part)")
    print(f"Detection: {detected['all']:.2%} (aim: at least {DETECTION_MIN:.0%})")
    print("The aims are met." if met else "An aim is missed. `python -m tests.sql_corpus.rates --show` says where.")
    return met


def measure_sqlmap(directory: Path, *, show: bool) -> bool:
    detected = flagged("sqlmap's payloads", sqlmap.attacks(directory), show=False if show else None)["all"]
    met = detected >= DETECTION_MIN
    print(f"\nDetection of sqlmap's payloads: {detected:.2%}. The aim is {'met' if met else 'missed'}.")
    return met


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--show", action="store_true", help="print each statement that is judged wrongly")
    parser.add_argument("--sqlmap", type=Path, metavar="DIR", help="also measure the payloads of the sqlmap in DIR")
    arguments = parser.parse_args()
    if arguments.sqlmap and not (arguments.sqlmap / "sqlmap.py").is_file():
        parser.error(f"{arguments.sqlmap} holds no sqlmap.py")
    passed = measure(show=arguments.show)
    if arguments.sqlmap:
        passed &= measure_sqlmap(arguments.sqlmap, show=arguments.show)
    sys.exit(0 if passed else 1)
