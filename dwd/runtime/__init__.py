"""Provides process infrastructure: clock, randomness, files, task supervision, background workers and pacing.

File I/O enters at `files.Files`, tasks at `tasks.Tasks`, and background work at `workers.WorkerRunner`.
"""
