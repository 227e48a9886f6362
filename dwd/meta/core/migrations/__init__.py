"""Implements schema migrations, which take a Raft group's database from one version to the next, and back."""
