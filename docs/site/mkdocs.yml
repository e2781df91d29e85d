# The manual; `make docs` builds it. hooks.py adds the pages that are not files in docs/.
site_name: pyredis
docs_dir: ..
site_dir: ../../build/manual
exclude_docs: |
  site/
  answers/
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

extra: { polyfills: [iframe-worker.js] }
extra_css: [manual.css]

markdown_extensions:
  - pymdownx.highlight: { line_spans: line } # hooks.py links to these
  - pymdownx.superfences
  - toc: { permalink: true }

plugins:
  - search
  - offline # so that the search works from a folder, too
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
      - Run your first failover: tutorial-run.md
      - Test your first function: tutorial-test.md
      - Simulate your first experiment: tutorial-study.md
  - How to run a group:
      - up.md
      - containers.md
      - one-server.md
      - tools.md
      - backup.md
      - restart.md
      - caching.md
      - Try the example shop: repository/examples/shop/README.md
      - install.md
      - migrate.md
  - How to test a program:
      - switch.md
      - testing.md
      - fault-search.md
      - frameworks.md
  - How to study:
      - course.md
      - assignments.md
      - exercises.md
      - algorithm-projects.md
      - lab.md
      - histories.md
  - How to teach:
      - lecturers.md
      - own-lessons.md
      - own-exercises.md
  - Explanations:
      - when-to-use-redis.md
      - failover.md
      - tour.md
      - chapters/requests.md
      - chapters/memory.md
      - chapters/persistence.md
      - chapters/replication.md
      - chapters/sentinel.md
      - chapters/slots.md
      - chapters/gossip.md
      - chapters/raft.md
      - Architecture: repository/ARCHITECTURE.md
      - Inside replication: repository/pyredis/replication/README.md
      - Inside Sentinel: repository/sentinel/README.md
      - Inside the cluster: repository/cluster/README.md
      - Inside Raft: repository/pyredis/raft/README.md
      - Security and the threat model: repository/SECURITY.md
  - Reference:
      - reference/differences.md
      - defaults.md
      - reference/commands.md
      - reference/command-matrix.md
      - modules.md
      - search.md
      - reference/directives.md
      - reference/command-line.md
      - api.md
      - Scenario language: repository/pyredis/lab/README.md
      - reference/platforms.md
      - reference/tools.md
      - reference/deployments.md
      - limits.md
      - stability.md
  - The project:
      - evidence.md
      - Benchmarks: repository/bench/RESULTS.md
      - Changelog: repository/CHANGELOG.md
      - Contributing: repository/CONTRIBUTING.md
