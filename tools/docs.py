"""Write what is documented from the code: the settings and the commands.

`--check` fails when that is stale, and when a page names what does not exist or has lines that are too long.
"""

import sys
from pathlib import Path

import dwd.node.features  # noqa: F401 - it registers what the features declare
from dwd.features.metrics import catalogue
from dwd.node.config.document import render_sample_config
from tools import alerts, jobs, kinds, methods, metrics, prometheus_rules, rights, settings, sql_tables, versions
from tools.cluster_schema import build_schema
from tools.commands import reference
from tools.pages import found

ROOT = Path(__file__).resolve().parent.parent


def documents() -> dict[Path, str]:
    """Every generated document with its text."""
    return {
        ROOT / "deploy" / "dwd.toml": render_sample_config(),
        ROOT / "deploy" / "prometheus" / "rules.yaml": prometheus_rules.document(),
        ROOT / "docs" / "alerts.md": alerts.reference(),
        ROOT / "docs" / "commands.md": reference(),
        ROOT / "docs" / "jobs.md": jobs.reference(),
        ROOT / "docs" / "configuration.md": kinds.reference(),
        ROOT / "docs" / "methods.md": methods.reference(),
        ROOT / "docs" / "metrics.md": metrics.reference(),
        ROOT / "docs" / "rights.md": rights.reference(),
        ROOT / "docs" / "schemas" / "cluster.json": build_schema(),
        ROOT / "docs" / "settings.md": settings.reference(),
        ROOT / "docs" / "sql-tables.md": sql_tables.reference(),
        ROOT / "docs" / "versions.md": versions.reference(),
        catalogue.FILE: metrics.catalogue_text(),
    }


def main() -> None:
    stale = [path for path, text in documents().items() if not path.is_file() or path.read_text() != text]
    if "--check" in sys.argv[1:]:
        if stale:
            sys.exit("stale, run `make docs`: " + ", ".join(str(path.relative_to(ROOT)) for path in stale))
        breaches = list(found(ROOT))
        if breaches:
            sys.exit("\n".join([*breaches, f"{len(breaches)} faults in the pages of docs/"]))
        return
    for path in stale:
        path.write_text(documents()[path])
        print(f"wrote {path.relative_to(ROOT)}")


if __name__ == "__main__":
    main()
