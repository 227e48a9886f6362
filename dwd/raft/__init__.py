"""Implements Raft consensus: the algorithm without I/O (`core/`), and a host that runs all of a node's groups.

The groups of a node share one log on disk. Proposals and reads enter at `host.host.Host`. Messages from other nodes
enter at `rpc.service`.
"""
