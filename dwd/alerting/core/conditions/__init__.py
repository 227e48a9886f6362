"""The kinds of conditions. Each says what it needs to read, and judges what was read."""
