"""The commands of dwctl, grouped like the packages of dwd.

In a command such as `dwctl bucket create`, the noun (`bucket`) is a module or package, and the verb is a function.
"""
