"""Writes deploy/grafana/*.json. `--check` fails when they are stale, and `--show` then opens them in a Grafana."""

import sys
from importlib import import_module
from pathlib import Path

from dwd.base.errors import DwError
from dwd.base.exits import report
from tools.metrics import declared

FOLDER = Path(__file__).resolve().parents[2] / "deploy" / "grafana"


def documents() -> dict[Path, str]:
    """Returns every dashboard's file with its text."""
    declared()  # the boards look their metrics up as they are imported
    from tools.dashboards import drawing, generated, recovery, requests, storage  # noqa: PLC0415

    boards = (
        *(requests.OVERVIEW, storage.NODES, storage.BLOCKS, storage.RAFT),
        *(requests.S3, recovery.GEO, requests.SLOS, recovery.JOBS, generated.SECURITY),
    )
    return {FOLDER / f"{board.name}.json": drawing.document(board) for board in generated.add_missing_panels(boards)}


def main() -> None:
    wanted = documents()
    stale = [path for path in sorted({*wanted, *FOLDER.glob("*.json")}) if wanted.get(path) != _text(path)]
    if "--check" in sys.argv[1:]:
        sys.exit("stale, run `make dashboards`: " + ", ".join(path.name for path in stale) if stale else 0)
    for path in stale:
        if path in wanted:
            path.write_text(wanted[path])
        else:
            path.unlink()
        print(f"{'wrote' if path in wanted else 'removed'} deploy/grafana/{path.name}")
    if "--show" in sys.argv[1:]:
        try:
            import_module("tools.dashboards.showing").show(FOLDER)
        except DwError as error:
            sys.exit(report(error))


def _text(path: Path) -> str:
    return path.read_text() if path.is_file() else ""


if __name__ == "__main__":
    main()
