"""The definitions of all faults, with one module for each family, such as disk faults or clock faults.

The faults are listed in docs/keywords.md.
"""
