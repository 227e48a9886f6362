"""Runs the replicas of many Raft groups on one event loop, with one shared log.

A request enters by `host.Host` and leaves as log writes (`ports.LogStore`), messages (`transport.Transport`) and
entries given to state machines (`ports.StateMachine`). It decides nothing about consensus: `dwd.raft.core` does.
"""
