"""The parts of scripts/slow-queries."""
