"""Placement: decides which device stores which fragment, under which profile.

It computes versioned layouts from members and policies, in memory. Calls enter through `core.placement` and
`policies`, and only return values. `dwd.blocks.devices` and `dwd.blocks` read and write the fragments.
"""
