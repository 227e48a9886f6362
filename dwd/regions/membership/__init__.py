"""Tracks which regions belong to the federation, how they reach each other, and which state they are in.

This package knows nothing of buckets or objects. `ports` defines the calls between regions, and `config_paxos` changes
the federation config.
"""
