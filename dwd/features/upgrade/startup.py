"""Registers the handlers for upgrade requests from other nodes and regions when the node starts."""

from dwd.base.regions import Region
from dwd.features.context import FeatureContext
from dwd.features.upgrade.kubernetes.config import Kubernetes
from dwd.features.upgrade.migrations.local import LocalMigrations
from dwd.features.upgrade.regions.messages import REQUESTS
from dwd.features.upgrade.rpc.migrations import MigratingService
from dwd.meta.store.databases import Databases
from dwd.net.rpc.server import RpcServer


async def start(context: FeatureContext) -> None:
    async def handle_request(asker: Region, request: object) -> object:
        return await (await context.build("dwd.features.upgrade.wiring:region_agent")).answer(asker, request)

    for kind in REQUESTS:
        context.regions.links.serve(kind, handle_request)
    databases, scratch, clock = context.get(Databases), context.paths.scratch, context.clock
    local = LocalMigrations(host=context.host, databases=databases, files=context.files, scratch=scratch, clock=clock)
    context.get(RpcServer).add(MigratingService(local).register)
    if context.get(Kubernetes).stateful_set:
        context.workers.add(await context.build("dwd.features.upgrade.kubernetes.wiring:build_token_issuer"))
