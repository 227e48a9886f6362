"""Provides backups with an ordered scan of all versions, and with a changelog.

Changes are retained only while a backup has a hold on them, which works like a replication slot.
"""
