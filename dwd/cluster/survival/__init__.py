"""Fault tolerance: the cost of one more failure, the survival goals of buckets, maintenance, and autopilot.

Queries enter through `assessor.Assessor`. Changes enter through `maintenance` and `autopilot`.
"""
