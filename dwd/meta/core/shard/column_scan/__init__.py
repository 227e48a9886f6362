"""Reads many objects of a shard as columns, for SQL."""
