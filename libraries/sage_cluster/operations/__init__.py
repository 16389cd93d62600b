"""The lock that admits one operation at a time, and the journal."""
