"""The web console, served at /ui on the admin listener. The daemon renders the pages with data from its admin API.

The entry point is the `mount` module, which loads `site` on the first request.
"""
