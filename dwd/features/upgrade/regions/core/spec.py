"""Parses the arguments of the job "upgrade.regions". Any not listed below go to each region's "upgrade.roll" job.

After its upgrade, a region gets its traffic back in steps. Each step is a weight, in percent of the usual traffic.

    regions   comma-separated names, in upgrade order; default: all
    hold      how many seconds the region stays at each weight
    approve   comma-separated weights that need an operator's approval, or "none" for no approvals
"""

from collections.abc import Mapping

from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.base.regions import Federation, Region
from dwd.base.units import DAY_SECONDS
from dwd.features.upgrade.core.arguments import bad_arguments_error, parse_spec
from dwd.features.upgrade.regions.core.values import RAMP_WEIGHTS
from dwd.meta.core.control.job_rows import JobArgument, arguments_of

HOLD_SECONDS = 300
GATES = "5,50"
_OWN = frozenset({"regions", "hold", "approve"})


@frozen
class RolloutSpec:
    target: str
    regions: tuple[str, ...]
    hold_seconds: int
    gates: tuple[int, ...]
    roll: tuple[JobArgument, ...]

    def order_regions(self, federation: Federation) -> list[Region]:
        """Returns the regions in upgrade order. Raises NotFound if a listed region does not exist.

        By default, witness regions, which only vote, come first, and the local region comes last.
        """
        if self.regions:
            return [federation.charter.region_by_name(name) for name in self.regions]
        return [
            *sorted(federation.other_regions(), key=lambda region: (not region.witness, region.name)),
            federation.own,
        ]


def parse_rollout_spec(arguments: Mapping[str, str]) -> RolloutSpec:
    """Parses a job's arguments. Raises InvalidArgument."""
    roll = {name: value for name, value in arguments.items() if name not in _OWN}
    spec = parse_spec(roll)
    if spec.canary:
        raise bad_arguments_error(
            "a multi-region upgrade does not accept a canary", "omit the canary; each region chooses its own"
        )
    hold = parse_number(arguments.get("hold", str(HOLD_SECONDS)))
    if hold is None or hold > DAY_SECONDS:
        raise bad_arguments_error("hold is out of range", f"specify 0 to {DAY_SECONDS} seconds")
    gates = set(_split_list(arguments.get("approve", GATES)))
    if gates != {"none"} and not (gates and gates <= set(map(str, RAMP_WEIGHTS))):
        raise bad_arguments_error(
            "invalid weight to approve", f"specify one or more of {', '.join(map(str, RAMP_WEIGHTS))}, or none"
        )
    regions = _split_list(arguments.get("regions", ""))
    if len(set(regions)) < len(regions):
        raise bad_arguments_error("a region is listed twice", "list each region once, in upgrade order")
    return RolloutSpec(
        target=spec.target,
        regions=regions,
        hold_seconds=hold,
        gates=tuple(rung for rung in RAMP_WEIGHTS if str(rung) in gates),
        roll=arguments_of(roll),
    )


def _split_list(text: str) -> tuple[str, ...]:
    return tuple(text.replace(",", " ").split())
