"""Run a long check: ``python -m tests.soak NAME [OPTIONS]``. Without a name, list the checks.

Each module of this package is one check, and ``NAME --help`` shows its options. The test suite
imports most of them and runs a small sample.
"""

import ast
import runpy
import sys
from pathlib import Path

PROGRAM = "python -m tests.soak"


def checks() -> dict[str, str]:
    """Return the first line of each check's docstring, by name, without importing the checks."""
    found = {}
    for path in sorted(Path(__file__).parent.glob("[a-z]*")):
        source = path / "__main__.py" if path.is_dir() else path
        if source.suffix == ".py" and source.exists():
            docstring = ast.get_docstring(ast.parse(source.read_text())) or ""
            found[path.stem.replace("_", "-")] = docstring.partition("\n")[0]
    return found


def main() -> None:
    """Run the check that the first argument names, with the remaining arguments."""
    known = checks()
    if len(sys.argv) < 2 or sys.argv[1] in ("-h", "--help"):
        print(f"usage: {PROGRAM} NAME [OPTIONS]\n")
        for name, summary in known.items():
            print(f"  {name:{max(map(len, known))}}  {summary}")
        return
    name = sys.argv.pop(1)
    if name not in known:
        sys.exit(f"There is no check named {name!r}; {PROGRAM} lists them.")
    module = f"tests.soak.{name.replace('-', '_')}"
    runpy.run_module(module, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
