# Every target creates the virtual environment in the checkout and installs the packages that it
# needs. The only requirements are make and Python 3.14 or newer; on Windows, also a POSIX shell
# such as that of Git.

PYTHON ?= python3
PORT ?= 6379
VENV := .venv
ifeq ($(OS),Windows_NT)
BIN := $(VENV)/Scripts
# The tests read and write text files without naming their encoding.
test: export PYTHONUTF8 := 1
else
BIN := $(VENV)/bin
endif
# An older version with a wheel is better than the newest one if that needs a compiler.
INSTALL := $(BIN)/python -m pip install --quiet --disable-pip-version-check --prefer-binary
DATA := data/$(PORT)
SOURCES := $(wildcard pyredis sentinel cluster tests bench compat docs examples deploy)
# If pytest finds its plugins itself, it recompiles their whole packages, and so all of pyredis.
PLUGINS := xdist.plugin pytest_timeout hypothesispytest pyredis.testing.plugin
WORKERS := 2
PYTEST = -m pytest --disable-plugin-autoload $(addprefix -p ,$(PLUGINS)) -n $(WORKERS) --dist worksteal

.DEFAULT_GOAL := help
.PHONY: help run up shop docs test test-long rewrite style style-js check dist bench clean

help:  ## list the targets
	@echo "make TARGET, where TARGET is one of"
	@awk -F ':.*  ## ' '/^[a-z-]+:.*  ## / { printf "  %-10s %s\n", $$1, $$2 }' Makefile

# Print the first of these that is Python 3.14 or newer. The last is the user's own: in the checkout,
# pyenv insists on the version in .python-version, even if that is not installed.
define FIND_PYTHON
own=$$(cd / && python3 -c 'import sys; print(sys.executable)' 2>/dev/null); \
for each in "$(PYTHON)" python3.15 python3.14 python $$own; do \
    if $$each --version 2>&1 | grep -Eq '^Python 3\.(1[4-9]|[2-9][0-9])'; then echo $$each; exit; fi; \
done; \
found=$$($(PYTHON) --version 2>&1) || found="not there"; \
echo "pyredis needs Python 3.14 or newer; $(PYTHON) is $$found." \
    "Install one, or name it: make run PYTHON=/path/to/python3.15" >&2; \
exit 1
endef

$(VENV)/.created: pyproject.toml
	@python=$$($(FIND_PYTHON)) || exit 1; \
	echo "Setting up $(VENV) with $$python. This happens once and takes ten seconds or more."; \
	$$python -m venv --clear $(VENV)
	@touch $@

$(VENV)/.run: $(VENV)/.created
	@$(INSTALL) -e '.[client]'
	@touch $@

$(VENV)/.production: $(VENV)/.created
	@$(INSTALL) -e '.[client,production]'
	@touch $(VENV)/.run $@

# Tests import a small part of these packages, so it is not worth compiling all of them.
$(VENV)/.dev: $(VENV)/.created
	@echo "Installing what tests need. This happens once and takes half a minute or more."
	@$(INSTALL) --no-compile -e '.[dev]'
	@touch $(VENV)/.run $@

$(VENV)/.style: $(VENV)/.dev
	@$(INSTALL) -e '.[style]'
	@touch $@

$(VENV)/.frameworks: $(VENV)/.dev
	@$(INSTALL) -e '.[dev,frameworks,browser,shop]'
	@touch $@

$(VENV)/.bench: $(VENV)/.dev
	@$(INSTALL) -e '.[dev,bench]'
	@touch $@

$(VENV)/.docs: $(VENV)/.run
	@$(INSTALL) -e '.[docs,testing]'
	@touch $@

$(VENV)/.release: $(VENV)/.run
	@$(INSTALL) -e '.[release]'
	@touch $@

run: $(VENV)/.run  ## start a node; with other settings: make run PORT=7000 ARGS="--appendonly yes"
	@mkdir -p $(DATA)
	@echo "Starting a node on port $(PORT), with its data in $(DATA). Ctrl-C stops it."
	@echo "Another port: make run PORT=7000"
	@echo "In another terminal:"
	@echo "    source $(BIN)/activate"
	@echo "    pyredis cli -p $(PORT)"
	@$(BIN)/pyredis-server --port $(PORT) --dir $(DATA) $(ARGS)

up: $(VENV)/$(if $(findstring --production,$(ARGS)),.production,.run)  ## start a group and see it live: make up ARGS=sentinel
	@$(BIN)/pyredis up $(ARGS)

shop: $(VENV)/.run  ## start a shop with a cache, and kill its primary under load; needs Node.js
	@$(INSTALL) -e '.[shop]'
	@$(BIN)/python examples/shop/run.py $(ARGS)

docs: $(VENV)/.docs  ## build the manual, in build/manual
	$(BIN)/mkdocs build --config-file docs/site/mkdocs.yml
	@echo "Open in a browser: build/manual/index.html"
	@echo "To play the lessons too, serve it: $(BIN)/python -m http.server --bind 127.0.0.1 --directory build/manual"

# Tests start hundreds of servers, and the two workers share the compilation of the test modules.
# Both need Python to write bytecode.
unexport PYTHONDONTWRITEBYTECODE

TIER := quick
ifneq ($(TIER),quick)
# Many tests of the other tiers wait for processes, so three workers keep two cores busy.
WORKERS := 3
test: $(VENV)/.frameworks $(VENV)/.style
endif
test: $(VENV)/.dev  ## test the server, with nothing but Python; another tier: make test TIER=ci
	$(BIN)/python $(PYTEST) --tier=$(TIER) $(ARGS)

test-long: $(VENV)/.frameworks $(VENV)/.release  ## run the server's long jobs, for about two hours; other groups: ARGS=--list
	@$(BIN)/python -m tests.long $(ARGS)

rewrite: $(VENV)/.dev  ## record the transcripts and draw the chapters' pictures again; review them with git diff
	REWRITE=1 $(BIN)/python $(PYTEST) tests/test_reports.py tests/*/test*_transcripts.py \
	    tests/test_chapters.py::test_the_pictures_are_current \
	    tests/course/test_list_of_lessons.py

style: $(VENV)/.style  ## check style, types, import contracts and tidiness
	$(BIN)/ruff check $(SOURCES) setup.py
	$(BIN)/ruff format --check $(SOURCES) setup.py
	$(BIN)/mypy
	$(BIN)/lint-imports
	$(BIN)/python $(PYTEST) --tier=style tests/style

# Pinned, like ruff and mypy. To reformat: make style-js PRETTIER=--write
PRETTIER ?= --check
style-js:  ## check the format and the types of the JavaScript; needs Node.js
	npx --yes prettier@3.10.3 --print-width 100 --log-level warn $(PRETTIER) \
	    $$(git ls-files '*.js')
	npx --yes --package typescript@7.1.2 tsc --project jsconfig.json

check: style test  ## run style, test, and the fast tests of what is built on the server
	$(BIN)/python $(PYTEST) --tier=ci -m "not slow"

dist: $(VENV)/.release  ## build the sdist and the wheel, in dist, and check them; needs git
	$(BIN)/python -m compat.release.dist

# Without BENCH, the main benchmark runs. bench/README.md describes these others.
BENCHMARKS := features cpu paths caching instructions container
bench: $(VENV)/.bench  ## measure speed compared with redis-server; another benchmark: make bench BENCH=features
	$(if $(filter-out $(BENCHMARKS),$(BENCH)),$(error BENCH must be one of: $(BENCHMARKS)))
	$(BIN)/python -m bench$(addprefix .,$(BENCH)) $(ARGS)

clean:  ## delete the virtual environment, caches, and the data of all nodes
	rm -rf $(VENV) data build dist *.egg-info .pytest_cache .mypy_cache .ruff_cache .hypothesis
