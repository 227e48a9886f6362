"""The web console at /ui of the admin listener. The daemon renders its pages from its own admin API.

A request enters in `mount`, which loads `site` on first use.
"""
