"""Records the cluster events that only one node sees: its starts, the elections that it wins, and its repairs.

The node calls `build_event_reporter`. The resulting `reporter.Reporter` sends the events to the control Raft group.
"""
