"""Fuzz the exchange for a while: `python -m tests.property.net.rpc.fuzz --minutes 60 --seed 7`.

Each seed is a story for both cores against their model, and every tenth one a storm over a whole exchange and one over
messages that expect no answers. The first that fails ends the run, with its seed; `--only SEED` tells that one again.
"""

import logging

from tests.property.fuzzing import run
from tests.property.net.rpc.exchange_storm import survive
from tests.property.net.rpc.exchange_world import live, story_of
from tests.property.net.rpc.teller_storm import tell

STORM_EVERY = 10


def tell_all(seed: int) -> None:
    live(story_of(seed))
    survive(seed)
    tell(seed)


def tell_its_turn(seed: int) -> None:
    if seed % STORM_EVERY:
        live(story_of(seed))
    else:
        tell_all(seed)


if __name__ == "__main__":
    logging.getLogger("asyncio").setLevel(logging.CRITICAL)  # futures whose errors nobody fetches are meant here
    run("tests.property.net.rpc.fuzz", __doc__, tell_all, tell_its_turn)
