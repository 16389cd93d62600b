"""The state and steps that tests share: a lab, the managers under test, faults, and observers of the nodes."""
