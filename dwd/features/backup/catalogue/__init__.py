"""Stores backup records in the control Raft group: repositories, policies, completed backups and their checks."""
