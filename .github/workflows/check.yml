# Untried: actionlint accepts this workflow, but it has not run yet.
name: check

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash # on Windows, too: the Makefile needs a POSIX shell

jobs:
  check:
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        system: [ubuntu-latest, macos-latest, windows-latest]
    steps:
      - if: runner.os == 'Windows'
        run: |
          git config --global core.symlinks true # mypy follows the links in pyredis/
          choco install make --no-progress
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: make check PYTHON=python
      - if: runner.os == 'Linux'
        run: make style-js

  versions:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        python: ["3.14", "3.15"]
        options: [""]
        include:
          - { python: "3.14", options: --oldest }
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: ${{ matrix.python }}
      - run: make .venv/.release PYTHON=python
      - run: .venv/bin/python -m compat.release.versions ${{ matrix.options }} -n 2

  dist:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: make dist PYTHON=python
      - run: .venv/bin/python -m compat.release.wheels
      - run: pipx install --python python dist/*.whl && pyredis lab run first-failover
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: dist/

  site:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: make docs PYTHON=python
      - run: test -f build/manual/sandbox/index.html # the build leaves it out if npm fails
      - uses: actions/upload-pages-artifact@v5
        with:
          path: build/manual

  # In the repository's settings, the source of Pages must be "GitHub Actions".
  publish:
    if: github.event_name == 'push'
    needs: [check, ci, site]
    runs-on: ubuntu-latest
    timeout-minutes: 10
    concurrency: pages
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - id: pages
        uses: actions/deploy-pages@v5

  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 40
    container:
      image: python:3.14-bookworm
      options: --privileged --init # some tests create namespaces
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory "$PWD"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: bash .ci/run

  # conda-forge's Python is built with the JIT.
  jit:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        tier: [quick, ci, slow-1, slow-2, slow-3, slow-4, slow-5]
    container:
      image: debian:bookworm
      options: --privileged --init
      env:
        PYTHON_JIT: "1"
    steps:
      - run: apt-get update && apt-get install -y bzip2 ca-certificates git make
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory "$PWD"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: micromamba create -y -p /opt/python -c conda-forge python=3.15
      - run: make .venv/.dev PYTHON=/opt/python/bin/python
      - run: .venv/bin/python -c 'import sys; assert sys._jit.is_enabled()'
      - run: bash .ci/install && .venv/bin/python -m compat.environments
      - run: make test TIER=${{ matrix.tier }}

  # The jobs of `make test-long`, without those that need the outside samples or Kubernetes.
  nightly-jobs:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - id: list
        run: |
          python3 >>"$GITHUB_OUTPUT" <<'END'
          import json
          from tests.long.jobs import load_jobs
          print("names=" + json.dumps([job.name for job in load_jobs() if not job.variables]))
          END

  nightly:
    needs: nightly-jobs
    runs-on: ubuntu-latest
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(needs.nightly-jobs.outputs.names) }}
    container:
      image: python:3.14-bookworm
      options: --privileged --init # the checks of deploy/ create namespaces
      volumes: [/var/lib/docker]
      # The runner's engine cannot see this container's files. In the job's `env`, the variable
      # would also reach the runner's own `docker exec`.
      env:
        DOCKER_HOST: unix:///run/own-docker.sock
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory "$PWD"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: bash .ci/install long
      - if: startsWith(matrix.job, 'deploy')
        run: |
          apt-get install -y docker.io
          micromamba create -y -p /opt/compose -c conda-forge docker-compose=2
          install -D /opt/compose/bin/docker-compose ~/.docker/cli-plugins/docker-compose
          setsid -f dockerd --host "$DOCKER_HOST" >/tmp/dockerd.log 2>&1
      - run: make test-long ARGS=${{ matrix.job }}
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: long-${{ matrix.job }}
          path: build/long/
