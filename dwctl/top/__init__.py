"""The live view of `dwctl top`. Only `screen` accesses the terminal. The other modules build the lines to draw."""
