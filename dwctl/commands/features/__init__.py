"""Commands for features, under the names that `dwd.features` gives them."""
