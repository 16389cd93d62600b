"""The self-tests' Robot keywords, with one module for each topic."""
