"""Keeps a running node's settings in step with the cluster's.

A node needs its settings before it can open its metadata. It therefore keeps a copy of the cluster's values in its
identity directory. `dwd join` writes the first copy.
"""

import json
from collections.abc import Callable, Iterator
from dataclasses import field, replace
from typing import Any

import structlog
from pydantic import TypeAdapter

from dwd.api.admin.context import NodeSetting
from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.settings.declaration import Stored
from dwd.base.settings.proposal import Texts
from dwd.base.user_files import read_bytes
from dwd.node.config.cluster_values import (
    NODE_SETTINGS,
    get_value,
    is_given,
    merge_cluster_values,
    read_cluster_values,
    replace_values,
)
from dwd.node.config.listing import list_effective_settings
from dwd.node.config.scopes import SCOPES
from dwd.node.config.settings import Settings
from dwd.runtime.config.paths import Paths
from dwd.runtime.private_files import write_private

_log = structlog.get_logger("dwd.node")


@frozen
class StoredCertificate:
    """The chain and key that `tls.s3_certificate_id` names, in PEM. Both are empty until the node has received them."""

    chain: bytes = b""
    key: bytes = field(default=b"", repr=False)


class RunningSettings:
    """The settings that this node uses. `own` are those from its file and environment."""

    def __init__(self, own: Settings, paths: Paths) -> None:
        self.own, self._paths = own, paths
        self._saved = self._texts = load_cluster_texts(paths)
        self._values: dict[str, Any] = read_cluster_values(Texts(self._texts))
        self.current = self._wanted = merge_cluster_values(own, self._values)
        self.certificate = StoredCertificate()
        self.watchers: list[Callable[[], None]] = []
        """Called after `current` or `certificate` has changed."""

    def follow(self, stored: Stored, find_certificate: Callable[[str], StoredCertificate]) -> None:
        """Saves the cluster's values for the next start, and applies those that need no restart."""
        before = self.current, self.certificate
        texts = {name: text for name in NODE_SETTINGS if (text := stored.setting(name))}
        if texts != self._saved:
            try:
                save_cluster_texts(self._paths, texts)
                self._saved = texts
            except DwError as error:
                _log.error("cannot save the cluster's settings for the next start", error=error.message)
        if texts != self._texts:
            self._texts, self._values = texts, read_cluster_values(stored)
            self._wanted = merge_cluster_values(self.own, self._values)
            live = {name: get_value(self._wanted, name) for name in self.list_pending() if SCOPES[name].is_live}
            if self._wanted.s3.region != self.current.s3.region and not self._wanted.s3.any_region:
                live.pop("s3.any_region", None)  # until the restart, it would refuse the clients of the new region
            self.current = replace_values(self.current, live)
        self.certificate = find_certificate(self.current.tls.s3_certificate_id)
        if (self.current, self.certificate) != before:
            for watcher in self.watchers:
                watcher()

    def list_pending(self) -> list[str]:
        """Returns the names of the settings that a restart would change."""
        return sorted(name for name in NODE_SETTINGS if get_value(self._wanted, name) != get_value(self.current, name))

    def describe(self) -> Iterator[NodeSetting]:
        """Yields every setting, in the order of the settings file."""
        pending = self.list_pending()
        for row in list_effective_settings(self.current):
            name = row.name
            if (setting := NODE_SETTINGS.get(name)) is None:
                yield row
                continue
            is_drift = get_value(self._wanted, name) != self._values.get(name, setting.default)
            yield replace(
                row,
                cluster_text=setting.kind.store(get_value(self.current, name)),
                is_noticed=SCOPES[name].is_noticed,
                is_regional=SCOPES[name].is_regional,
                is_own=is_drift or is_given(self.own, name),
                is_drift=is_drift,
                is_pending=name in pending,
            )


def save_cluster_texts(paths: Paths, texts: dict[str, str]) -> None:
    """Raises StorageFailed or NoSpace."""
    write_private(paths.cluster_settings, json.dumps(texts, indent=1, sort_keys=True).encode())


def load_cluster_texts(paths: Paths) -> dict[str, str]:
    """Returns the node's copy of the cluster's values. A damaged copy counts as empty."""
    try:
        return TypeAdapter(dict[str, str]).validate_json(read_bytes(paths.cluster_settings))
    except FileNotFoundError:
        return {}
    except (OSError, ValueError) as error:
        _log.error("starting without the cluster's settings", file=str(paths.cluster_settings), error=str(error))
        return {}
