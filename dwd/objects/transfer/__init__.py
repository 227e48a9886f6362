"""Imports, copies and mirrors buckets. Jobs enter at `import_job`, `copy_job` and `mirror_job`, and run a `sweep`."""
