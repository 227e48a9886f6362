"""A region is started on a copy of its disks that was taken in the midst of faults."""

import asyncio
from collections.abc import Sequence

from tests.sim.regions.clients import KEYS, PLAIN, Clients, pick
from tests.sim.regions.history import History
from tests.sim.regions.links import Wan
from tests.sim.regions.nemesis import Nemesis
from tests.sim.regions.site import Site

SECONDS = 8.0


class OldDisks:
    """Copies the disks of the site when it is made."""

    def __init__(self, site: Site, history: History) -> None:
        self._site, self._history = site, history
        self._restore = site.back_up()

    async def put_back(self, wan: Wan, sites: Sequence[Site], clients: Clients) -> None:
        """Links fail and regions crash while it catches up. Its own clients only put: a region that reaches no peer
        serves what it has, and a client that edits a deleted object there has every right to keep it.
        """
        site, rng, nemesis = self._site, wan.rng, Nemesis(wan, sites)
        wan.report.note(site.name, "old disks")
        self._restore()
        self._history.went_back(site)
        loop = asyncio.get_running_loop()
        end = loop.time() + SECONDS
        while loop.time() < end and not wan.report.checker:
            if not rng.below(10):
                fault = pick(rng, [nemesis.cut, nemesis.one_way, nemesis.storm, nemesis.crash, nemesis.heal])
                fault(*pick(rng, [(one, other) for one in sites for other in sites if one is not other]))
            actor = pick(rng, [one for one in sites if not one.region.witness])
            if actor.up and actor is site:
                actor.spawn(clients.attempt(actor, clients.put, PLAIN, pick(rng, KEYS[PLAIN])))
            elif actor.up:
                actor.spawn(clients.act(actor))
            await asyncio.sleep(rng.uniform(0, 0.4))
