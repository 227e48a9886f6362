"""Serves backups with an ordered scan of all versions, and with a changelog that holds retain."""
