"""The Raft algorithm for one replica, without any I/O.

It receives messages and ticks, and returns an `Effects` that lists the I/O for the host to perform.
"""
