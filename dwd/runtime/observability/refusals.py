"""Counts rejected input by API and by validation rule, and logs who sent it.

The rejected value is never logged, because the client may have put a secret into the wrong field.
"""

import structlog

from dwd.base.errors import DwError, InvalidArgument, Unauthenticated
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience

_REFUSED = metrics.counter(
    "dwd.validation.refused",
    "Inputs rejected by a validation rule, by rule and API",
    "{value}",
    labels=("door", "rule"),
    needed_by=Audience.AUDITORS,
)
_AUTHENTICATION_FAILURES = metrics.counter(
    "dwd.authentication.refused",
    "Requests whose key, token or signature was rejected, by API",
    "{request}",
    labels=("door",),
    needed_by=Audience.ON_CALL,
)
_LOG = structlog.get_logger("dwd.validation")


class Refusals:
    """Records the input that one API rejects. `door` is the API's name."""

    def __init__(self, door: str) -> None:
        self._door = door

    def note(self, error: DwError, *, caller: str, request: str = "") -> None:
        """Counts and logs invalid input, and counts authentication failures. Ignores all other errors.

        An InvalidArgument that names no validation rule is counted under the rule `protocol`.
        """
        if isinstance(error, Unauthenticated):
            _AUTHENTICATION_FAILURES.add(1, door=self._door)
        rule = error.fields.get("rule", "protocol" if isinstance(error, InvalidArgument) else None)
        if not isinstance(rule, str):
            return
        _REFUSED.add(1, door=self._door, rule=rule)
        _LOG.info(
            "input rejected",
            door=self._door,
            caller=caller,
            request=request,
            field=error.fields.get("field", ""),
            rule=rule,
            allowed=error.fields.get("allowed", ""),
            code=error.code,
            left_out=0,  # the log's rate limiter overrides it; earlier releases always had the field
        )
