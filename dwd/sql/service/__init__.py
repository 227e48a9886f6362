"""What stands between the doors and the engine: limits, turns, charges, and the record of every query."""
