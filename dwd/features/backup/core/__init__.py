"""Defines the values that backups, drills and runbooks share."""
