"""Commands for nodes, their configuration and their workers."""

from dwd.base.former_paths import offer_moved_names

offer_moved_names(__name__)
