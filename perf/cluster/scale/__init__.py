"""What `make scale` measures: decision cores and state machines, from one node to a thousand."""
