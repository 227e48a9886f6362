"""Stand-ins for what a node gives its features."""

from types import SimpleNamespace

from dwd.features.context import FeatureContext


class FakeContext(SimpleNamespace):
    """A FeatureContext with only the given fields. `components` maps types and `per_node` factories to parts."""

    get, build, servicer = FeatureContext.get, FeatureContext.build, FeatureContext.servicer

    def __init__(self, **fields):
        super().__init__(**{"components": {}, **fields})


def servicers_of(*servicers):
    """Returns a `Servicers` that knows only these."""

    async def find(service):
        return next(one for one in servicers if type(one).__name__ == f"{service.partition('/')[0]}Servicer")

    return find
