"""Runs the replicas of many Raft groups on one event loop, with one shared log.

Requests enter at `host.Host`. The host writes the log (`ports.LogStore`), sends messages (`transport.Transport`) and
applies entries to state machines (`ports.StateMachine`). All consensus decisions are made in `dwd.raft.core`.
"""
