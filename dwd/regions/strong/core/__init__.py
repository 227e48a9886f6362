"""The rules of the Paxos proposer, and of the configs that make buckets strongly consistent. Nothing here does I/O."""
