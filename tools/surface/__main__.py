"""Prints the surface of this tree, or of the last release's: `python -m tools.surface [TREE]`."""

import gc
import sys
from itertools import chain
from pathlib import Path

from tools.surface import commands, documents, errors, python_names, services
from tools.surface.places import PACKAGES
from tools.surface.sources import Sources

ROOT = Path(__file__).resolve().parents[2]


def main() -> None:
    tree = Path(sys.argv[1]).resolve() if len(sys.argv) > 1 else ROOT
    if len(sys.argv) > 2 or not all((tree / package).is_dir() for package in PACKAGES):
        sys.exit("usage: python -m tools.surface [TREE], where TREE holds the source of a release")
    gc.disable()  # the syntax trees live until the end
    sys.path.insert(0, str(tree))
    sources = Sources(tree)
    lines = chain(
        commands.lines(),
        documents.lines(sources),
        errors.lines(sources),
        services.lines(sources),
        python_names.lines(tree),
    )
    print("\n".join(sorted(set(lines))))


if __name__ == "__main__":
    main()
