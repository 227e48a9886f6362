"""dwctl metrics: queries stored metrics, and shows them as tables and graphs."""
