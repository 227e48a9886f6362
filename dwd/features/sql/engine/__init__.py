"""The daemon's side of running a query: worker processes, their limits, and what they may ask for."""
