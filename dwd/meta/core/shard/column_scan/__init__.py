"""Reads the metadata of many objects of a shard in columnar form, for SQL queries over a bucket's objects."""
