"""Keywords that test only `sage_cluster` itself, and the stress tests behind them."""
