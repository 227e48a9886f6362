"""Lists the drill scenarios with their default RTO and RPO, and parses the arguments of the job `drill.run`."""

from collections.abc import Mapping

from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.quantities import parse_duration
from dwd.features.backup.restore.core.sample import check_seed, parse_sample

KIND = "drill.run"
_COMMON = ("scenario", "rto", "rpo", "timeout")


@frozen
class ScenarioInfo:
    """Describes a scenario. `does` summarizes it, and `takes` lists its scenario-specific arguments."""

    does: str
    rto: str
    rpo: str = "0"
    timeout: str = "30m"
    takes: tuple[str, ...] = ()


_FROM = ("repo", "policy")
_SAMPLED = (*_FROM, "sample", "seed")
SCENARIO_INFO: Mapping[str, ScenarioInfo] = {
    "full-restore": ScenarioInfo(does="restores the newest backup", rto="4h", rpo="25h", timeout="12h", takes=_SAMPLED),
    "point-in-time": ScenarioInfo(
        does="restores to a point in time", rto="4h", rpo="5m", timeout="12h", takes=(*_SAMPLED, "at")
    ),
    "region-failover": ScenarioInfo(
        does="moves clients to another region and back", rto="5m", rpo="1m", takes=("region",)
    ),
    "node-loss": ScenarioInfo(
        does="restores full redundancy without one node", rto="1h", timeout="4h", takes=("node",)
    ),
    "array-rebuild": ScenarioInfo(
        does="decodes a sample of a real node's data without it, and projects the rebuild time",
        rto="24h",
        takes=("node",),
    ),
    "corruption": ScenarioInfo(does="corrupts bytes, then checks that they are detected and repaired", rto="15m"),
    "key-loss": ScenarioInfo(
        does="restores using only the escrow key", rto="4h", rpo="25h", timeout="12h", takes=_SAMPLED
    ),
    "quorum-loss": ScenarioInfo(
        does="recovers after two of three voters are lost", rto="15m", rpo="5m", timeout="12h", takes=_FROM
    ),
    "backup-attack": ScenarioInfo(does="damages a locked scratch repository, then restores from it", rto="15m"),
}


@frozen
class DrillSpec:
    """The parsed arguments of one drill."""

    scenario: str
    rto_seconds: int
    rpo_seconds: int
    timeout_seconds: int
    repo: str = ""
    policy: str = ""
    at: str = ""
    node: str = ""
    region: str = ""
    sample: str = ""
    """How much of the backup to restore, such as 50GiB or 1%. It is empty for the whole backup."""
    seed: str = ""

    @property
    def live(self) -> bool:
        """Whether the drill acts on the real cluster. Most scenarios do so only if a node or region is specified."""
        return bool(self.node or self.region) or self.scenario == "array-rebuild"


def scenario_info(scenario: str) -> ScenarioInfo:
    """Returns the description of a scenario. Raises NotFound."""
    if scenario not in SCENARIO_INFO:
        hint = f"specify one of: {', '.join(SCENARIO_INFO)}"
        raise NotFound("drill.no_such_scenario", f"unknown scenario {scenario[:64]!r}", hint=hint)
    return SCENARIO_INFO[scenario]


def parse_spec(arguments: Mapping[str, str]) -> DrillSpec:
    """Reads a job's arguments. Raises NotFound, InvalidArgument."""
    info = scenario_info(scenario := arguments.get("scenario", ""))
    if unknown := sorted(set(arguments) - {*_COMMON, *info.takes}):
        hint = f"supported arguments: {', '.join((*info.takes, *_COMMON[1:]))}"
        raise InvalidArgument(
            "drill.arguments", f"{scenario} does not accept the argument {unknown[0][:32]!r}", hint=hint
        )
    _ = parse_sample(arguments.get("sample", ""))
    check_seed(arguments.get("seed", ""), arguments.get("sample", ""))
    return DrillSpec(
        scenario=scenario,
        rto_seconds=parse_duration(arguments.get("rto", info.rto)),
        rpo_seconds=parse_duration(arguments.get("rpo", info.rpo)),
        timeout_seconds=parse_duration(arguments.get("timeout", info.timeout)),
        **{name: arguments.get(name, "") for name in info.takes},
    )
