"""``python -m tests.line_coverage``: run all but the slow tests, and report the lines they reach.

Further arguments go to pytest. The lines of each file are in build/coverage/html/index.html.
"""

import shutil
import subprocess
import sys

if __name__ == "__main__":
    shutil.rmtree("build/coverage", ignore_errors=True)
    tests = ["run", "-m", "pytest", "-n", "2", "-m", "not slow", *sys.argv[1:]]
    for step in tests, ["combine", "--quiet"], ["html"], ["report", "--skip-covered"]:
        if status := subprocess.call([sys.executable, "-m", "coverage", *step]):
            sys.exit(status)
