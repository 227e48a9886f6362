"""Resolves and formats the names of cluster settings and of their scopes.

A scope is what a value applies to: the whole cluster, or one node, bucket or region.
"""

from contextlib import suppress
from difflib import get_close_matches

from dwd.api.admin.context import AdminContext
from dwd.api.plugins.registry import CATALOGUE
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.settings.declaration import TIER, AnySetting
from dwd.base.settings.keys import Level, Scope, split_key
from dwd.blocks.placement.settings import DEFAULT_PROFILE
from dwd.meta.core.control.lookup import node_name, resolve_node
from dwd.objects.settings import DEFAULT_COMPRESSION, DEFAULT_ENCRYPTION

NAME_CHARACTERS_SHOWN = 64
_IN_THE_BUCKET = {
    TIER: "set-profile",
    DEFAULT_PROFILE: "set-profile",
    DEFAULT_COMPRESSION: "set",
    DEFAULT_ENCRYPTION: "set",
}
"""The settings whose value for one bucket is changed with `dwctl bucket`, each with the subcommand to use.

That value is part of the bucket's own metadata, not of the cluster settings, because objects and shards depend on it.
"""


def look_up_setting(context: AdminContext, name: str) -> AnySetting:
    """Looks up a setting. Raises NotFound settings.unknown, and suggests the closest name."""
    if name in CATALOGUE:
        return CATALOGUE[name]
    name = name[:NAME_CHARACTERS_SHOWN]
    if any(name == row.name for row in context.settings()):
        hint = "it belongs to the machine: set it in the node's dwd.toml, and restart; see `dwctl config show`"
    elif near := _find_closest_name(name):
        hint = f"did you mean {near}? Run `dwctl settings list` to list all settings"
    else:
        hint = "run `dwctl settings list` to list all settings"
    raise NotFound("settings.unknown", f"unknown cluster setting {name!r}", hint=hint)


def resolve_setting_scope(context: AdminContext, *, node: str = "", bucket: str = "", region: str = "") -> Scope:
    """Resolves a node, bucket or region to a scope. Raises NotFound, or InvalidArgument if several are given."""
    view = context.meta.view
    if sum(map(bool, (node, bucket, region))) > 1:
        raise InvalidArgument(
            "settings.scopes", "a value can apply to only one node, bucket or region", hint="specify only one"
        )
    if bucket and view.bucket(bucket) is None:
        raise NotFound(
            "objects.no_such_bucket",
            f"bucket {bucket[:63]!r} not found",
            hint="run `dwctl bucket list` to list buckets",
        )
    if not region:
        return Scope(node=resolve_node(view.topology(), node).node if node else None, bucket=bucket)
    federation = view.federation()
    if federation is None:
        raise NotFound("geo.no_such_region", "this cluster has no regions", hint="see `dwctl region --help`")
    return Scope(region=federation.charter.region_by_name(region).number)


def require_scope(setting: AnySetting, scope: Scope) -> None:
    """Checks that the setting can be set in this kind of scope, such as per node.

    Raises InvalidArgument settings.scope.
    """
    level = scope.level
    if level in {Level.CLUSTER, setting.per}:
        return
    hint = f"omit --{level}" + (f", or pass --{setting.per}" if setting.per else "")
    if level is Level.BUCKET and setting in _IN_THE_BUCKET:
        hint = (
            f"use `dwctl bucket show` to see a bucket's value and `dwctl bucket {_IN_THE_BUCKET[setting]}` to change it"
        )
    raise InvalidArgument("settings.scope", f"{setting.name} cannot be set per {level}", hint=hint)


def format_scope(context: AdminContext, scope: Scope) -> str:
    """Formats a scope as "node n3", "bucket photos" or "region eu". Returns "" for the cluster."""
    view = context.meta.view
    if scope.node is not None:
        return f"node {node_name(view.topology(), scope.node)}"
    if scope.region is not None:
        with suppress(NotFound):
            if federation := view.federation():
                return f"region {federation.charter.region_by_number(scope.region).name}"
        return f"region {scope.region}"
    return f"bucket {scope.bucket}" if scope.bucket else ""


def format_setting_key(context: AdminContext, key: str) -> str:
    """Formats a setting's name and scope for display, such as "heal.pace" or "heal.pace of node n3"."""
    name, scope = split_key(key)
    return f"{name} of {owner}" if (owner := format_scope(context, scope)) else name


def format_stored_value(key: str, text: str) -> str:
    """Formats a stored value for display. The setting may be unknown to this daemon."""
    setting = CATALOGUE.get(split_key(key)[0])
    return setting.format_stored(text) if setting else text


def _find_closest_name(name: str) -> str:
    """Finds the closest setting by its full name or last component, so that "tier" finds blocks.tier."""
    words = {word: full for full in CATALOGUE for word in (full.lower(), full.rpartition(".")[2].lower())}
    return next((words[word] for word in get_close_matches(name.lower(), words, n=1)), "")
