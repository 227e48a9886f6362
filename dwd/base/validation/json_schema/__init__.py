"""Validates untrusted documents against untrusted JSON Schemas (2020-12).

Validation takes a bounded number of steps, and external references are refused. The entry point is
`schema.read_schema`.
"""
