"""The cluster settings of the metadata store."""

from dwd.base.settings.declaration import Setting
from dwd.base.settings.kinds import OrWord, Whole

VERSION_MAX = Setting(
    name="version_max",
    kind=OrWord(Whole(least=0, most=1_000), "none"),
    default=None,
    affects="The active version does not rise past this one. An upgrade that would pass it cannot be finalised.",
    portable=False,
)
