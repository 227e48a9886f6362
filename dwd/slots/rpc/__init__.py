"""Both ends of the calls that a supervisor takes."""
