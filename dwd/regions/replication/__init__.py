"""Replicates objects between the regions of a federation.

`sender` sends local changes, and `receiver` stores the changes of other regions. `dwd.regions.membership` decides which
regions belong to the federation. The shards' state machines decide which of two writes wins (`dwd.base.crdt`).
"""
