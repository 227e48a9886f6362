"""Writes the reference of all metrics from their declarations."""

import json
import re
from collections.abc import Iterator
from importlib import import_module
from itertools import groupby
from pathlib import Path
from textwrap import fill

from dwd.features.metrics.catalogue import kind
from dwd.runtime.observability.metrics import Histogram, Instrument, instruments
from dwd.runtime.observability.prometheus_names import UNIT_WORDS, prometheus_name

COLUMNS = 120
ROOT = Path(__file__).resolve().parent.parent
_DECLARES = re.compile(r'\b(counter|gauge|histogram)\(\s*"dwd\.')
HEAD = """\
# Metrics

`make docs` generates this page. Each node serves its own metrics at `/metrics` on its admin port.
See also [how metrics work](monitoring.md#metrics-and-objectives) and [tracing](troubleshooting.md#trace-a-request).

Each entry has the name for `dwctl metrics` and OpenTelemetry, and then the name in Prometheus. The series of a
histogram add `_bucket`, `_sum` and `_count` to that. A counter or histogram appears once it has counted something.

| needed by | audience |
| --- | --- |
| on call | on-call engineers |
| planners | capacity planners |
| owners | owners of applications and buckets |
| auditors | security and compliance staff |
| developers | developers of dwd |

* `bucket` names the 100 busiest buckets of the node. All others are counted together as `other`.
  Other machines get these metrics only with `[rest] public_bucket_metrics`.
* `device` and `peer` are IDs as `dwctl` shows them. `group` is the number of a Raft group; 0 is the control group.
* The gauges of a gateway worker have one more label, `gateway_worker`. Its counters are added to the daemon's.
* The memory and file descriptors of a device process have the label `device_process`, the ID of its device.
* Label sets of a counter or histogram beyond the first 1,000 are counted under the label `overflow`.

`/metrics` also has the standard metrics of Prometheus's client libraries, for the daemon's own process:
`process_cpu_seconds_total`, `process_resident_memory_bytes`, `process_virtual_memory_bytes`, `process_open_fds`,
`process_max_fds` and `process_start_time_seconds`, and by `generation` `python_gc_collections_total`,
`python_gc_objects_collected_total` and `python_gc_objects_uncollectable_total`.
"""


def declared() -> tuple[Instrument, ...]:
    """Returns all metrics of a node, by name. A daemon imports some of their modules only on first use."""
    for path in (ROOT / "dwd").rglob("*.py"):
        if _DECLARES.search(path.read_text()):
            import_module(".".join(path.relative_to(ROOT).with_suffix("").parts))
    return instruments()


def reference() -> str:
    """Returns the text of docs/metrics.md."""
    areas = groupby(declared(), key=lambda instrument: instrument.name.split(".")[1])
    return HEAD + "".join(f"\n## `{area}`\n\n" + "".join(map(_entry, members)) for area, members in areas)


def catalogue_text() -> str:
    """Returns the file from which `dwd.features.metrics.catalogue` knows the metrics of modules that are not loaded."""
    rows = (
        (one.name, kind(one), one.unit, one.labels, one.description, getattr(one, "bounds", ())) for one in declared()
    )
    return "".join(json.dumps(row) + "\n" for row in rows)


def _entry(instrument: Instrument) -> str:
    told = " ".join([f"{instrument.description}.", *_facts(instrument)])
    lines = fill(told, COLUMNS, initial_indent="  ", subsequent_indent="  ", break_on_hyphens=False)
    return f"* **`{instrument.name}`**, `{prometheus_name(instrument)}`\\\n{lines}\n"


def _facts(instrument: Instrument) -> Iterator[str]:
    unit = UNIT_WORDS.get(instrument.unit, f"`{instrument.unit}`").replace("_", " ")
    yield f"{type(instrument).__name__}; unit: {unit}."
    if isinstance(instrument, Histogram):
        yield f"Buckets from {instrument.bounds[0]:g} to {instrument.bounds[-1]:g}."
    if instrument.labels:
        yield f"Labels: {', '.join(f'`{label}`' for label in instrument.labels)}."
    if instrument.declared.needed_by is not None:
        yield f"Needed by: {instrument.declared.needed_by.value}."
