"""The command line as a program: `python -m quorate.cli`."""

from quorate.cli.app import main

main()
