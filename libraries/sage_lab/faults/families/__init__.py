"""The kinds of fault, one module per family. docs/keywords.md lists them."""
