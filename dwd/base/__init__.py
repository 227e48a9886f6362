"""Values that every package may use: errors, ids, units, limits and clocks.

Start at `errors` and `ids`. This package serves no requests and avoids I/O. `requirements` and `user_files` read files.
"""
