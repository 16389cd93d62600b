"""The keyword reference: its entries, the search, and the generated pages."""
