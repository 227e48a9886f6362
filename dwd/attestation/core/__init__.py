"""What reports say, and how reviews and incidents change, free of I/O."""
