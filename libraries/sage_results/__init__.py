"""The recordings of a test run, and the report pages built from them."""
