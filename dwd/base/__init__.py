"""Values that every package may use: errors, ids, units, limits and clocks.

No request enters here. Start at `errors` and `ids`. I/O is the exception: `requirements` and `user_files` read files.
"""
