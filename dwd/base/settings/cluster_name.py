"""Declares the setting that renames a cluster. `Topology.cluster` has the name that is in effect."""

import re

from dwd.base import gates
from dwd.base.settings.declaration import Setting
from dwd.base.settings.kinds import Kind, OrWord


class _Name(Kind[str]):
    @property
    def allowed(self) -> str:
        return "up to 63 letters, digits, dots, dashes and underscores that begin with a letter or digit"

    def parse(self, text: str) -> str:
        if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}", text):
            raise ValueError(text)
        return text


CLUSTER_NAME = Setting(
    name="cluster.name",
    kind=OrWord(_Name(), "original"),
    default=None,
    affects="The name in alerts, pages and prompts. `original` is the name that the cluster was created with.",
    portable=False,
    since=gates.CLUSTER_NAMES,
)
