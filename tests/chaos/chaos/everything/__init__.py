"""The scenario `everything`: random features at once, under faults. tests/chaos/EVERYTHING.md describes it."""
