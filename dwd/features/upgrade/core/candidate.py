"""The pre-flight checks of the new release: it is the next one, every node has it, and it can run there."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from dwd.base.frozen import frozen
from dwd.base.installation import Fitness, Installation
from dwd.base.releases import SERIES, Release, Series
from dwd.base.units import first_few
from dwd.features.upgrade.core.preflight import Check, Daemon, failed, passed
from dwd.features.upgrade.core.values import PreflightResult


@frozen
class NodeInspection:
    """What a switcher found on one node. A field is None if it could not be read."""

    node: str
    installation: Installation | None = None
    fitness: Fitness | None = None
    silence: str = ""
    """Why a call of the switcher failed."""


def versions(
    target: Release, daemons: Sequence[Daemon], finalized: Series, sites: Sequence[NodeInspection]
) -> PreflightResult:
    """`finalized` is the series of the cluster's active version."""
    running = {Release.parse(one.release) for one in daemons if one.release}
    earlier = sorted(running - {target})
    if not earlier and finalized.name == _follows(target, target, sites):
        return passed(
            Check.VERSIONS, f"every node was switched to {target} by hand; the upgrade records and watches it"
        )
    if not earlier:
        hint = "see `dwctl upgrade status`"
        return failed(Check.VERSIONS, [f"every node that answers runs {target} already"], hint)
    if earlier[-1] > target:
        hint = "the way back is `dwctl upgrade rollback`"
        return failed(Check.VERSIONS, [f"{target} is older than {earlier[-1]}, which runs here"], hint)
    if len(earlier) > 1:
        hint = f"bring every node to {earlier[-1]} first, so that there is one release to go back to"
        return failed(Check.VERSIONS, [f"the nodes run {first_few(earlier)}"], hint)
    return _step(earlier[0], target, finalized, _follows(target, earlier[0], sites))


def _step(source: Release, target: Release, finalized: Series, follows: str) -> PreflightResult:
    if source.series == target.series or finalized.name in {target.series, follows}:
        return passed(Check.VERSIONS, f"{source} to {target}, in a cluster that is finalised at {finalized.name}")
    if follows == source.series:
        fault = f"a rolling upgrade to {target} begins at {follows}, and this cluster is finalised at {finalized.name}"
        return failed(Check.VERSIONS, [fault], "finish the last upgrade: `dwctl upgrade finalize`")
    between = follows or f"the release after {source.series}"
    fault = f"{source} to {target} skips a version"
    hint = f"upgrade to {between} first and finalise it, or stop the whole cluster (docs/how-to/upgrade-by-hand.md)"
    return failed(Check.VERSIONS, [fault], hint)


def _follows(target: Release, source: Release, sites: Sequence[NodeInspection]) -> str:
    """Returns the series before the target's. Where no binary can be asked, the numbers have to tell."""
    told = (one.fitness.series for one in sites if one.fitness)
    if known := next((one for one in (*SERIES, *told) if one.name == target.series), None):
        return known.follows
    successors = {(source.major, source.minor + 1), (source.major + 1, 0)}
    return source.series if (target.major, target.minor) in successors else ""


def installed(target: Release, sites: Sequence[NodeInspection]) -> PreflightResult:
    """A node that was switched by hand must still have the earlier release, or it has no way back."""
    if silent := [one for one in sites if one.silence and not one.installation]:
        fault = f"nothing is known of {first_few(one.node for one in silent)}: {silent[0].silence}"
        return failed(Check.INSTALLED, [fault], "slots need `dwd slot run` on every node; see also --method")
    seen = {one.node: one.installation for one in sites if one.installation}
    for release in (target, *sorted({one.active for one in seen.values()} - {target})):
        if lacking := [node for node, one in seen.items() if release not in one.installed]:
            fault = f"{release} is not installed on {first_few(lacking)}"
            return failed(Check.INSTALLED, [fault], "install it there: `dwd slot install`")
    if len(seen) < len(sites):
        return passed(Check.INSTALLED, f"not checked: this method brings {target} when it switches")
    return passed(Check.INSTALLED, f"every node has {target}, and the release to go back to")


def configuration(target: Release, sites: Sequence[NodeInspection]) -> PreflightResult:
    if faults := list(_faults(sites)):
        return failed(Check.CONFIGURATION, faults, f"mend it there; `dwd check-config` of {target} tells more")
    if unasked := [one.node for one in sites if one.fitness is None]:
        return passed(Check.CONFIGURATION, f"not checked: {target} could not be asked on {first_few(unasked)}")
    return passed(Check.CONFIGURATION, f"{target} accepts the settings, ports and data of every node")


def _faults(sites: Sequence[NodeInspection]) -> Iterator[str]:
    for one in sites:
        if one.silence and one.installation:  # the others block `installed`
            yield f"{one.node} could not be asked: {one.silence}"
        yield from (f"{one.node}: {fault}" for fault in (one.fitness.faults if one.fitness else ()))
