"""Stores the cluster's metadata in replicated state machines, with one SQLite database for each Raft group.

Commands and queries enter through `client.MetaClient`. `view.ControlView` reads this node's copy of the control group,
which is the Raft group for cluster-wide state.
"""
