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
  icon: { logo: material/database-sync }
  features:
    - navigation.tabs
    - navigation.tabs.sticky
    - navigation.sections
    - navigation.footer
    - content.code.copy
    - search.highlight
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: custom, accent: custom }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: custom, accent: custom }

extra: { polyfills: [iframe-worker.js], generator: false }
extra_javascript: [lessons.js]
extra_css: [manual.css]

markdown_extensions:
  - pymdownx.highlight:
      line_spans: line # hooks.py links to these
      pygments_lang_class: true # for manual.css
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
  - Start:
      - What pyredis is: index.md
      - install.md
      - when-to-use-redis.md
  - Test:
      - tutorial-test.md
      - testing.md
      - testing-failovers.md
      - fault-search.md
      - switch.md
      - frameworks.md
      - caching.md
      - Try the example shop: repository/examples/shop/README.md
  - Run:
      - tutorial-run.md
      - one-server.md
      - up.md
      - restart.md
      - backup.md
      - defaults.md
      - tools.md
      - containers.md
      - migrate.md
  - Understand:
      - The algorithms:
          - chapters/requests.md
          - chapters/memory.md
          - chapters/persistence.md
          - chapters/replication.md
          - chapters/sentinel.md
          - chapters/slots.md
          - chapters/gossip.md
          - chapters/raft.md
      - Practice:
          - course.md
          - lessons.md
          - lab.md
          - projects.md
  - Teach:
      - lecturers.md
      - own-lessons.md
      - own-exercises.md
  - Reference:
      - Glossary: repository/pyredis/lab/glossary.md
      - The server:
          - reference/differences.md
          - reference/defaults.md
          - reference/startup.md
          - reference/commands.md
          - reference/command-matrix.md
          - reference/directives.md
          - modules.md
          - search.md
          - limits.md
      - The protocols:
          - Replication: reference/replication.md
          - Sentinel: reference/sentinel.md
          - The cluster: reference/cluster.md
          - Raft: reference/raft.md
      - Running servers:
          - reference/command-line.md
          - reference/groups.md
          - reference/tools.md
          - reference/deployments.md
          - reference/platforms.md
      - Python:
          - reference/testing.md
          - reference/caching.md
          - api.md
          - stability.md
      - The lab and the course:
          - Scenario language: repository/pyredis/lab/README.md
          - reference/lab.md
          - reference/teaching.md
  - Project:
      - evidence.md
      - Benchmarks: repository/bench/RESULTS.md
      - Architecture: repository/ARCHITECTURE.md
      - Security: repository/SECURITY.md
      - Changelog: repository/CHANGELOG.md
      - Contributing: repository/CONTRIBUTING.md
