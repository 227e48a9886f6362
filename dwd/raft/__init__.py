"""Raft consensus: a pure core (`core/`), and a host that runs many groups over one shared log.

Proposals and reads enter at `host.host.Host`. Messages from other nodes enter at `rpc.service`.
"""
