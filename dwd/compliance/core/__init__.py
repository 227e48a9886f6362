"""What compliance decides, free of I/O."""
