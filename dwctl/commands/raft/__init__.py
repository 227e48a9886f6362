"""Commands for Raft groups and their members."""

from dwd.base.former_paths import offer_moved_names

offer_moved_names(__name__)
