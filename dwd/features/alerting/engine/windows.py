"""The maintenance windows, for those who account for planned work."""

from __future__ import annotations

from dwd.base.json_form import from_json
from dwd.features.alerting.engine.core.values import Silence
from dwd.features.alerting.engine.store import SILENCES
from dwd.meta.records import RecordCopy


def maintenance_windows(copy: RecordCopy) -> tuple[Silence, ...]:
    """Returns those of this node's copy of control: coming, present, and ended within a day.

    A window without matchers covers the whole cluster.
    """
    silences = (from_json(Silence, row.body) for row in copy.records(SILENCES))
    return tuple(one for one in silences if one.maintenance and one.starts_unix_ms < one.ends_unix_ms)
