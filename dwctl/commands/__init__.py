"""The commands, grouped like the packages of dwd. Each noun is a module or a package, and each verb is a function."""
