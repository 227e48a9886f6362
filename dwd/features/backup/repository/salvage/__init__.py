"""Reads what is left of a damaged repository, and says what is lost. It never writes."""
