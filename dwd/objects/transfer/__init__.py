"""Imports, copies and mirrors buckets.

The jobs are in `import_job`, `copy_job` and `mirror_job`. Each copies the objects in one or more passes (`sweep`).
"""
