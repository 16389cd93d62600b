"""The reference of the vocabulary: all entries, the search, and the generated pages."""
