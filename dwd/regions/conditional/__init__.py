"""Lets one region decide the conditional writes of each bucket, so that racing writers cannot both succeed.

The writer's region gets a reservation for the key from the deciding region, and then commits locally.
"""
