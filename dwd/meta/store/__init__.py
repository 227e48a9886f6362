"""Stores each Raft group's state in a SQLite database, applies commands to it, and answers queries from it."""
