"""The cluster settings that control where and how blocks are stored."""

from dwd.base.policy import AUTO
from dwd.base.settings.declaration import Level, Setting
from dwd.base.settings.kinds import SWITCH, Kind, OrWord
from dwd.blocks.placement.core.classes import STANDARD, STORAGE_CLASSES
from dwd.blocks.placement.core.profiles import parse_profile
from dwd.blocks.placement.core.remote_tiers import is_remote_tier


class _Profile(Kind[str]):
    @property
    def allowed(self) -> str:
        return f"{AUTO} or another profile from `dwctl profile list`"

    def parse(self, text: str) -> str:
        text = text.lower()
        if text != AUTO:
            parse_profile(text)
        return text


class _ProfileOrTier(_Profile):
    def parse(self, text: str) -> str:
        return text if is_remote_tier(text) else super().parse(text)


AUTOMATIC_LAYOUT = Setting(
    name="layout.automatic",
    kind=SWITCH,
    default=True,
    affects=(
        "With on, the layout is updated and data is moved automatically when devices are added or removed. With "
        "off, a new layout is only staged until you run `dwctl layout apply`."
    ),
    portable=False,
)
AUTO_CONVERT = Setting(
    name="blocks.auto_convert",
    kind=SWITCH,
    default=True,
    per=Level.BUCKET,
    affects=(
        "With on, existing objects of auto buckets are converted to gain protection or save space. With off, they are "
        "converted only if too few devices remain."
    ),
)
DEFAULT_PROFILE = Setting(
    name="blocks.default_profile",
    kind=_Profile(),
    default=AUTO,
    affects="Default profile for new buckets. Existing buckets are not changed.",
)
CLASS_PLACES = {
    name: Setting(
        name=f"storage_class.{name}",
        kind=OrWord(_ProfileOrTier(), "default"),
        default=None,
        affects=(
            f"Profile for objects that enter the storage class {name}. Use `dwctl storage-class set --remote` to "
            "store them in a remote tier instead."
        ),
    )
    for name in STORAGE_CLASSES
    if name != STANDARD
}
"""The setting that says how each storage class is stored, by class name.

Its value is a redundancy profile, the scheme that names a remote tier (another S3 server), or None for the class's
default.
"""
