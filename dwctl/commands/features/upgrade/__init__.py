"""dwctl upgrade."""
