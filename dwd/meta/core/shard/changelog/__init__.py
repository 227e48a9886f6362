"""Provides backups with an ordered scan of all versions, and with a changelog.

A backup registers a hold, which works like a PostgreSQL replication slot. Changes are retained only while a hold covers
them.
"""
