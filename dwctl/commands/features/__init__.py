"""The commands for the features in `dwd.features`. Each module or package is named like its feature."""
