"""Computes the engine's next state from its current state and the rule results, without I/O."""
