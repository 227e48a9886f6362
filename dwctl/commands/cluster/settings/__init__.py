"""dwctl settings and dwctl cluster tier."""
