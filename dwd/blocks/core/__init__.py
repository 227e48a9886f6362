"""Holds the circuit breaker for devices, as a state machine that uses no I/O, clock or randomness."""
