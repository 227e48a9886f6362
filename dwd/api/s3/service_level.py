"""Says what a request means for the SLOs: whether it was valid, whether it failed, and by which class it is timed."""

from __future__ import annotations

from collections.abc import Mapping

from dwd.api.s3.core.routing import Operation
from dwd.api.s3.telemetry import AccessRecord
from dwd.base.slo.meter import SloMeter
from dwd.base.slo.objectives import RequestClass

ANSWERS = frozenset({404, 409, 412, 416})
"""These statuses answer a valid request. Every other 4xx says that the request was not valid, and so does 501."""
NOT_OFFERED = 501

Classes = Mapping[str, RequestClass]
"""The operations that are timed. Copies, completions and batches are not: their size is not known here."""

_OF_OBJECTS = (
    Operation.PUT_OBJECT,
    Operation.POST_OBJECT,
    Operation.UPLOAD_PART,
    Operation.GET_OBJECT,
    Operation.HEAD_OBJECT,
    Operation.DELETE_OBJECT,
)
_LISTINGS = (Operation.LIST_OBJECTS, Operation.LIST_OBJECTS_V2, Operation.LIST_VERSIONS, Operation.LIST_UPLOADS)
S3_CLASSES: Classes = {one.value: RequestClass.SMALL for one in _OF_OBJECTS} | {
    one.value: RequestClass.LIST for one in _LISTINGS
}


def count_request(meter: SloMeter, record: AccessRecord, seconds: float, classes: Classes) -> None:
    """Counts a request that is over."""
    status = record.status
    if record.broken:
        meter.failed(record.bucket, record.broken)
    elif 0 < status < 400 or status in ANSWERS:
        abandoned = status < 400 and record.error
        kind = None if abandoned else classes.get(record.operation)
        meter.served(record.bucket, record.operation, kind, record.bytes_in + record.bytes_out, seconds)
    elif status >= 500 and status != NOT_OFFERED and not _is_over_its_rate(record):
        meter.failed(record.bucket, record.error)


def _is_over_its_rate(record: AccessRecord) -> bool:
    """S3 has one answer for a caller over its rate and for a node that is overloaded. The node sheds before parsing."""
    return record.error in {"s3.slow_down", "security.slowed"} and record.head is not None
