"""Provides process infrastructure: clock, randomness, files, task supervision, background workers and pacing.

Use `files.Files` for file I/O, `tasks.Tasks` for tasks, and `workers.WorkerRunner` for background work.
"""
