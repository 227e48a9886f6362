"""Runs `dwd init`."""

from dwd.node.config.settings import Settings
from dwd.node.setup.initialise import Initialised, initialise
from dwd.runtime.clock import SystemClock, SystemRng

CLOCK = SystemClock()


def init(settings: Settings) -> Initialised:
    folder = settings.node.identity_dir.parent / "operator"
    return initialise(settings, cluster_name="lab", operator_dir=folder, clock=CLOCK, rng=SystemRng())
