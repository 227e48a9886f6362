"""Has the state of the cluster reported in gauges while the node runs."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from dwd.features.alerting.signals.watch import StateWatch
from dwd.features.context import FeatureContext
from dwd.meta.core.control.state import Part

PATIENT_JOBS = ("bucket.mirror", "authority.rotate")
"""A mirror waits for changes, and a rotation gives operators days to renew their certificates."""


@contextmanager
def watching_state(context: FeatureContext) -> Iterator[None]:
    watch = StateWatch(context, patient_jobs=PATIENT_JOBS)
    context.workers.add(watch)
    unwatch = context.meta.view.watch(partial(context.workers.wake, watch.name), frozenset({Part.TOPOLOGY}))
    try:
        with watch.exported():
            yield
    finally:
        unwatch()
