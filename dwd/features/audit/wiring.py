"""Installs the audit hook in a node's middleware, and identifies the buckets that need extra checks."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

from dwd.base.clock import Clock
from dwd.features.audit.recording.core.space import Limit
from dwd.features.audit.recording.hook.levels import Levels
from dwd.features.audit.recording.hook.request_auditor import RequestAuditor
from dwd.features.audit.recording.ports import AuditLog
from dwd.features.audit.retention.archive import is_audit_archive
from dwd.features.compliance.classification.audit_levels import is_regulated, required_level
from dwd.features.compliance.enforcement.guards import is_under_a_framework
from dwd.meta.view import ControlView
from dwd.net.middleware.chain import Middleware

GUARDED: tuple[Callable[[ControlView, str], bool], ...] = (is_regulated, is_under_a_framework, is_audit_archive)
"""Each returns whether a bucket needs checks or auditing. Gateway workers forward the requests for such a bucket."""


def is_guarded(view: ControlView, bucket: str) -> bool:
    return any(applies(view, bucket) for applies in GUARDED)


@contextmanager
def install_audit_hook(
    middleware: Middleware, trail: AuditLog, view: ControlView, clock: Clock, refused: Callable[[], Limit]
) -> Iterator[RequestAuditor]:
    """Reports requests to the audit log. Yields the worker that closes each counting period."""
    witness, levels = RequestAuditor(trail, clock, refused), Levels()
    middleware.witness = witness
    middleware.quotas.append(witness.limit)
    middleware.observers.append(witness.observe)
    middleware.demands.append(lambda request: levels.of(view.topology(), request.bucket))
    middleware.demands.append(partial(required_level, view))
    try:
        yield witness
    finally:
        witness.close_period()
