"""Commands for Raft groups and their members."""
