"""Decides, without I/O, whether the nodes left after a failover can take the load, and which leads each Raft group."""
