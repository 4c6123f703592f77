"""The `cairn` command."""

import ctypes
import os
import sys

from ._native import library


def main() -> None:
    """Runs the command, which exits the process."""
    arguments = [b"cairn", *map(os.fsencode, sys.argv[1:])]
    library().cairn_main(len(arguments), (ctypes.c_char_p * len(arguments))(*arguments))


if __name__ == "__main__":
    main()
