"""The data of a run, which the report displays: events, times and verdicts."""
