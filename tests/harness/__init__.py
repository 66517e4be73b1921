"""What the Python tests share: it installs tools, starts nodes, finds ports, waits, and counts results."""

import pathlib

ROOT = pathlib.Path(__file__).resolve().parents[2]
