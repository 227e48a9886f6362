"""What is measured of this node's devices."""

from __future__ import annotations

from dwd.observability.metrics import Audience, counter

ERRORS = counter(
    "dwd.blocks.device_errors", "I/O errors of devices", "{error}", labels=("device",), needed_by=Audience.ON_CALL
)
