"""Intrusion detection: watches the requests of all APIs for attacks, and throttles or locks out their senders.

`middleware` counts requests. `worker` reports the counts to the leader of the control Raft group, which runs the
detectors.
"""
