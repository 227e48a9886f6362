"""dwctl export, diff and apply."""
