"""The project's own test tiers: what each runs, and its verdict. `scripts/test.sh` starts them."""
