"""The web console, served at /ui on the admin listener. The daemon renders the pages with data from its admin API.

A request enters in `mount`, which loads `site` on first use.
"""
