"""Lists, restores and purges the trash for operators."""
