"""Commands for operating one region: status, settings, shards, failover and recovery."""

from dwd.base.former_paths import offer_moved_names

offer_moved_names(__name__)
