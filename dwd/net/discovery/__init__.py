"""Discovers the addresses of nodes by gossip, for use while the control Raft group, which stores them, is unavailable.

`finder.Finder` contacts other nodes, `rpc.gossip` serves their calls, and `table.AddressTable` holds the known
addresses.
"""
