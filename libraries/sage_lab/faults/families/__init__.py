"""The definitions of all faults, with one module for each family, such as disk faults or clock faults.

The faults are listed in docs/keywords.md.

To add a fault:

1. Add an entry to its family: name, description, `means`, `traits`, options, and any capability that it needs. No other
   code names it. A new effect is a class in `faults/on_node/` with `prepare`, `apply`, `heal`, `why_not_effective` and
   `why_not_recovered`. An effect that the lab applies from outside is an `OffNodeInjector`.
2. Add its Chinese name to `resources/zh-CN/words.yaml`, and its row to `tests/unit/sage_harness/test_fault_traits.py`.
3. Use it in a suite, or give the reason for not doing so in `scripts/unused_words.py`.
4. Run `make docs`, and `tests/integration/sage_lab/test_fault_kinds.py` with its name in `-k`. That test checks that
   the effect is absent on a healthy node, present after injection, and gone after healing.
"""
