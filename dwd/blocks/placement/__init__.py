"""Placement: decides which device stores which fragment, and which redundancy profile a block uses.

The package computes layouts, which are versioned tables that assign blocks to devices. The entry points are
`core.placement` and `policies`, which only compute values in memory. `dwd.blocks.devices` and `dwd.blocks` read and
write the fragments.
"""
