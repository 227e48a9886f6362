"""What the trail decides and how its commands look, free of I/O."""
