"""What a test run records, and the pages that are made of it."""
