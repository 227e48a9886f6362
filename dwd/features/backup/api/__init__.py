"""Disaster recovery: backups, restores, drills and runbooks."""
