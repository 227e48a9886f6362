"""Defines service level objectives (SLOs), and counts the requests that meet or miss them."""
