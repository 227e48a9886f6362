"""How a node announces itself, finds the others, and learns that it was removed."""
