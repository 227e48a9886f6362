"""Validates untrusted documents against untrusted JSON Schemas (2020-12).

The number of steps is bounded, and external references are refused. Calls enter at `schema.read_schema`.
"""
