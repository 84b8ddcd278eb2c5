"""One scenario per API. Each takes a `Session`, and its calls of `check` are the compared cases."""
