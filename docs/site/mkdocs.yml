# The manual; `make docs` builds it. hooks.py adds the pages that are not files in docs/.
site_name: pyredis
docs_dir: ..
site_dir: ../../build/manual
exclude_docs: site/
use_directory_urls: false # so that the pages also work from a folder
strict: true
validation: { anchors: warn, unrecognized_links: warn, omitted_files: warn }
not_in_nav: /repository/
hooks: [hooks.py]

theme:
  name: material
  font: false # no requests to other hosts
  features: [navigation.sections, content.code.copy, search.highlight]
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: blue grey }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: blue grey }

markdown_extensions: [pymdownx.highlight, pymdownx.superfences, toc: { permalink: true }]

plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [../..]
          options:
            heading_level: 3
            show_root_heading: true
            show_root_full_path: false
            show_source: false
            show_bases: false
            merge_init_into_class: true
            members_order: source
            filters: ["!^_"]

nav:
  - Overview: index.md
  - Tutorials:
      - Run a group: tutorial-run.md
      - Test a program: tutorial-test.md
      - Study a failover: tutorial-study.md
  - Run:
      - up.md
      - tools.md
      - caching.md
      - The shop example: repository/examples/shop/README.md
      - deploy.md
      - monitoring.md
      - platforms.md
  - Test:
      - testing.md
      - fakeredis.md
  - Study and teach:
      - lab.md
      - course.md
      - exercises.md
      - lecturers.md
      - lessons.md
  - Explanations:
      - failover.md
      - features.md
      - redis.md
      - Replication: repository/pyredis/replication/README.md
      - Sentinel: repository/sentinel/README.md
      - Cluster: repository/cluster/README.md
      - Architecture: repository/ARCHITECTURE.md
  - Reference:
      - reference/commands.md
      - reference/command-matrix.md
      - modules.md
      - reference/directives.md
      - reference/command-line.md
      - Scenario language: repository/pyredis/lab/README.md
      - api.md
      - Benchmarks: repository/bench/RESULTS.md
      - Changelog: repository/CHANGELOG.md
      - Contributing: repository/CONTRIBUTING.md
      - Security: repository/SECURITY.md
