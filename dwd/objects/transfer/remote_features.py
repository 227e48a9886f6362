"""Stores which optional S3 features were detected for each bucket on a remote (a registered S3 server).

The results are cluster settings in the control Raft group, so one node's detection serves all nodes. Each value starts
with the time at which the remote's configuration last changed, followed by the features. If the configuration changes
again, that time no longer matches, and the features are detected anew.
"""

import asyncio

from dwd.base.clock import Clock
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import RemoteRow
from dwd.objects.s3client.core.features import Feature, Features
from dwd.objects.s3client.probe import HeaderProbes

SAVE_SECONDS = 10.0
_FORM = "v4"
"""Marks the results of a probe that tests tags, digests, encryption and checksums. Older ones are probed again."""


class StoredFeatures:
    """A `FeatureStore` that keeps one remote bucket's detected features in a cluster setting."""

    def __init__(self, meta: MetaClient, clock: Clock, row: RemoteRow, bucket: str) -> None:
        self.lock = asyncio.Lock()
        self.headers = HeaderProbes()
        self.row = row
        self._setting = (
            f"{_build_setting_prefix(row.name)}{bucket}/"  # a name that ends in .123 would belong to a region
        )
        self._meta = meta
        self._clock = clock
        self._known: Features | None = None

    def load(self) -> Features | None:
        if self._known is None:
            self._known = _decode(self._meta.view.topology().setting(self._setting), self.row)
        return self._known

    async def save(self, features: Features) -> None:
        command = SetSetting(name=self._setting, value=" ".join((str(self.row.changed), _FORM, *sorted(features))))
        _ = await self._meta.control(command, deadline=self._clock.monotonic() + SAVE_SECONDS)
        self._known = features


def feature_settings(topology: Topology, remote: str) -> dict[str, str]:
    """Returns a remote's stored probe results by setting name."""
    return {row.name: row.value for row in topology.settings if row.name.startswith(_build_setting_prefix(remote))}


def read_common_features(topology: Topology, row: RemoteRow) -> Features | None:
    """Returns the features that all probed buckets of a remote support.

    Returns None if no bucket was probed since the remote's configuration last changed.
    """
    probed = [
        features
        for text in feature_settings(topology, row.name).values()
        if (features := _decode(text, row)) is not None
    ]
    return probed[0].intersection(*probed) if probed else None


def _build_setting_prefix(remote: str) -> str:
    return f"remote.features.{remote}:"


def _decode(text: str, row: RemoteRow) -> Features | None:
    stamp, *names = text.split(" ")
    is_current = stamp == str(row.changed) and _FORM in names
    return frozenset(feature for feature in Feature if feature in names) if is_current else None
