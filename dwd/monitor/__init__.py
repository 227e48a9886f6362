"""Watches the requests of all doors for attacks, and slows or locks out whoever makes them."""
