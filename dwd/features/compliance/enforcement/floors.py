"""Defines the minimum settings that compliance frameworks require.

Enabling a framework applies its minimums, and weaker values are then rejected.
"""

from collections.abc import Callable, Iterator
from operator import eq, ge, le
from typing import Any

from dwd.base.errors import InvalidArgument
from dwd.base.formats.compliance import CheckId, Framework, Scope
from dwd.base.frozen import frozen
from dwd.base.settings.declaration import AnySetting, Stored
from dwd.base.settings.proposal import Proposal
from dwd.base.units import DAY_SECONDS
from dwd.features.audit.retention.settings import HOT_PERIOD
from dwd.features.compliance.enforcement.core.catalogue import checks_of
from dwd.features.compliance.enforcement.core.switches import Switches, is_framework_setting, refusal
from dwd.features.intrusion.core.detectors import Detector
from dwd.features.intrusion.core.settings import ANSWERS, LIMITS, LOCKOUT_TIME, MONITOR
from dwd.features.slo.core.slo_settings import HOLD_RISKY_WORK
from dwd.objects.settings import CLASSIC_BUCKETS, DEFAULT_ENCRYPTION

_GUESSING = Detector.BRUTE_FORCE


@frozen(kw_only=False)
class Floor:
    """A required bound on one setting. `suffices(value, bound)` returns whether a value meets it."""

    check: CheckId
    setting: AnySetting
    suffices: Callable[[Any, Any], bool]
    bound: object
    only: Framework | None = None
    for_new_buckets: bool = False
    """Whether the bound applies only if the framework is enabled for the whole cluster."""

    @property
    def requirement(self) -> str:
        side = {ge: "at least ", le: "at most "}.get(self.suffices, "")
        return f"{self.setting.name} must be {side}{self.setting.kind.show(self.bound)}"

    def is_met(self, stored: Stored) -> bool:
        return self.suffices(self.setting.effective_value(stored), self.bound)


FLOORS = (
    Floor(CheckId.AUDIT_RETENTION, HOT_PERIOD, ge, 90 * DAY_SECONDS, only=Framework.PCI),
    Floor(CheckId.AVAILABILITY, HOLD_RISKY_WORK, eq, bound=True),
    Floor(CheckId.EGRESS, CLASSIC_BUCKETS, eq, bound=False, for_new_buckets=True),
    Floor(CheckId.ENCRYPTION, DEFAULT_ENCRYPTION, eq, bound=True, for_new_buckets=True),
    Floor(CheckId.LOCKOUT, MONITOR, eq, bound=True),
    Floor(CheckId.LOCKOUT, ANSWERS[_GUESSING], eq, ANSWERS[_GUESSING].default),
    Floor(CheckId.LOCKOUT, LIMITS[_GUESSING], le, 10),
    Floor(CheckId.LOCKOUT, LOCKOUT_TIME, ge, 30 * 60),
)


def find_unmet_floors(scope: Scope, stored: Stored) -> Iterator[Floor]:
    for floor in FLOORS:
        applies = floor.check in checks_of(scope.framework) and floor.only in {None, scope.framework}
        if applies and not (floor.for_new_buckets and scope.bucket) and not floor.is_met(stored):
            yield floor


def require_compliant(_context: object, proposal: Proposal) -> None:
    """Validates a settings change against the enabled frameworks.

    Raises InvalidArgument if it enables or disables a framework, and PermissionDenied if it breaks a required bound.
    """
    if any(map(is_framework_setting, proposal.edits)):
        raise InvalidArgument(
            "settings.switch",
            "compliance frameworks cannot be enabled or disabled through settings",
            hint="use `dwctl compliance enable` or `dwctl compliance disable`",
        )
    for scope in Switches(proposal.after.by_key).scopes:
        for floor in find_unmet_floors(scope, proposal.after):
            if floor.is_met(proposal.before):
                hint = "keep the current value; `dwctl compliance status` shows where the framework is enabled"
                raise refusal(floor.check, scope.framework, floor.requirement, hint=hint)
