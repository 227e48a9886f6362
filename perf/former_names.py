"""Keeps the `python -m perf.NAME` commands of earlier releases working.

Hazard: PySyncObj's own environment imports this module too, so it may use only the standard library.
"""

from __future__ import annotations

from importlib.machinery import ModuleSpec
from importlib.util import spec_from_file_location
from pathlib import Path

PERF = Path(__file__).resolve().parent
MOVED = {
    "bench_history": "features/bench_metric_history.py",
    "bench_monitor": "features/bench_intrusion.py",
    "bench_rude": "api/bench_abusive_clients.py",
    "bench_seeing": "features/bench_metrics.py",
    "bench_trust": "features/bench_compliance.py",
    "compiled_tree": "harness/compiled_tree.py",
    "consensus": "raft/__init__.py",
    "cost": "api/bench_cost.py",
    "demo": "demos/node_loss.py",
    "demo_attack": "demos/attack.py",
    "demo_recovery": "demos/recovery.py",
    "demo_regions": "demos/regions.py",
    "hot_shard": "demos/hot_shard.py",
    "rude_client": "api/abusive_client.py",
    "scale": "cluster/bench_scale.py",
    "sql": "features/__init__.py",
    "sql.objects": "features/bench_sql_tables.py",
    "tour": "demos/tours/__init__.py",
    "tour.__main__": "demos/tours/operations.py",
    "tour.seeing": "demos/tours/monitoring.py",
    "tour.trust": "demos/tours/compliance.py",
}
"""A benchmark that kept its file name needs no row, nor does a module that moved with its package."""


def current_path(name: str) -> Path | None:
    """Return the file that `perf.NAME` has moved to, if any."""
    if name in MOVED:
        return PERF / MOVED[name]
    return next((path for path in PERF.glob("*/bench_*.py") if path.stem == name), None)


class FormerNames:
    """An import finder that loads a moved file under its former name."""

    def find_spec(self, fullname: str, *_: object) -> ModuleSpec | None:
        package, _dot, name = fullname.partition(".")
        path = current_path(name) if package == "perf" else None
        return spec_from_file_location(fullname, path) if path else None
