"""Metadata: the replicated state machines, with one SQLite database for each Raft group.

Commands and queries enter through `client.MetaClient`. `view.ControlView` reads the local copy of the control group.
"""
