"""Types and helpers that every package may use, such as errors, IDs, units, limits and clocks.

Start at `errors` and `ids`. No requests are served here. I/O is rare: `requirements` and `user_files` read files.
"""
