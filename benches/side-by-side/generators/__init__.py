"""Load generators, and the code that builds and calls them."""
