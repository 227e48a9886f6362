"""The block store: writes and reads erasure-coded blocks on the cluster's devices.

The entry point is `store.ErasureBlockStore`, which implements `ports.BlockStore`. Fragments are sent to devices through
`dwd.blocks.devices.fragments`, and to other nodes through `rpc`.

Each block has a row in a metadata shard (`dwd.meta`). The row records that the block exists and where its fragments
are. `dwd.blocks.healing` repairs the damage that requests find.
"""
