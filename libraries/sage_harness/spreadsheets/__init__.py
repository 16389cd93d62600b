"""Reads CSV and XLSX files as spreadsheet programs save them."""
