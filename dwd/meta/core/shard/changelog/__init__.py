"""Provides backups with an ordered scan of all versions, and a changelog that is retained while a hold exists."""
