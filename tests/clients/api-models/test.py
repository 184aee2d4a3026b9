"""The newest public API models, compared with what the server declares and accepts.

Runs the tests of `tests/python` that read the models. `cargo verify` runs them with a pinned
version of the models. A difference means that AWS has changed the API.
"""

import pathlib
import sys

import pytest

TESTS = pathlib.Path(__file__).parents[2] / "python"

files = [
    str(path) for path in TESTS.glob("*/test_*.py") if "import service_model" in path.read_text()
]
sys.exit(pytest.main(["-p", "no:cacheprovider", *sorted(files)]))
