"""Prints one line for each place where SQL is built from a value, and exits 1 if there is any."""

import sys

from tools.sql_rule.breaches import breaches, product

found = breaches(product())
for breach in found:
    print(breach)
if found:
    sys.exit(f"sql_rule: {len(found)} found; docs/development.md#development says how to write SQL")
