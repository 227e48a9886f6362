"""What every package may use: errors, ids, units, limits, clocks. Only `requirements` does I/O."""
