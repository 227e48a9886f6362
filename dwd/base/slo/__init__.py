"""Service level objectives, and the meter with which the listeners count requests against them."""
