"""Manages this node's disks (devices) and the fragments stored on them.

The package stores fragments in append-only files called volumes, verifies them on every read, scrubs them, and reserves
free space. The entry point is `service.LocalFragments`, which implements `fragments.Fragments`. All I/O goes through
`dwd.runtime.files`. The package knows nothing about objects, or about where blocks are placed in the cluster.
"""
