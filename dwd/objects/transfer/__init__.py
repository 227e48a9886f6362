"""Imports, copies and mirrors buckets.

The jobs are in `import_job`, `copy_job` and `mirror_job`. Each copies the objects in passes (`sweep`). A mirror
out of this cluster then follows the bucket's changes (`follower`).
"""
