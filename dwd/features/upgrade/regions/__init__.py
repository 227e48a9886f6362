"""Upgrades a federation, which is a set of clusters in different regions, one region at a time.

While a region is upgraded, the other regions serve its clients.
"""
