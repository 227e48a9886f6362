"""Federation membership: which regions belong, how they reach each other, and which state they are in.

It knows nothing of buckets or objects. Calls between regions enter at `ports`, config changes at `config_paxos`.
"""
