"""Discovers the addresses of nodes by gossip, for when the control group that stores them is unavailable.

`finder.Finder` contacts other nodes, their calls enter at `rpc.gossip`, and `table.AddressTable` holds the result.
"""
