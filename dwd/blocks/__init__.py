"""The block store: writes and reads erasure-coded blocks on the cluster's devices.

Requests enter through `store.ErasureBlockStore`, which implements `ports.BlockStore`. Fragments reach devices through
`dwd.blocks.devices.fragments`, and other nodes through `rpc`. The rows in `dwd.meta` record which blocks exist.
`dwd.blocks.healing` repairs the damage that requests find.
"""
