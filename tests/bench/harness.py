"""Makes the package tests/harness importable for the scripts of this folder: a module with `__path__` is a package."""
import pathlib

__path__ = [str(pathlib.Path(__file__).resolve().parents[1] / "harness")]
