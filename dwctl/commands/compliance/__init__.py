"""dwctl compliance: what is enforced, and the evidence of it."""
