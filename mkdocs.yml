# The documentation as a site: `make site` builds it, and `mkdocs serve` shows it while you write.
site_name: Quorate
site_dir: docs-site # each build empties it; the default, site/, is where compose.site.yaml keeps a site's ledger
strict: true
use_directory_urls: false
hooks: [scripts/docs_site.py]
watch: [README.md, CONTRIBUTING.md, CHANGELOG.md]

# scripts/docs_site.py adds the generated pages of docs/methods/ and docs/plugins/.
nav:
  - Home: index.md
  - Get started: [install.md, first-steps.md, python.md, compose.md, tutorial.md]
  - Train: [data.md, label.md, accuracy.md, backbones.md, methods.md, compare.md, lora.md, captions.md, add-data.md]
  - Use the model: [reports.md, evaluate.md, predict.md, export.md]
  - Operate: [deploy.md, kubernetes.md, sites.md, encode-ahead.md, rounds.md, operations.md, maintenance.md, upgrade.md]
  - Protect the data: [privacy.md, masked-rounds.md, repository/SECURITY.md]
  - Measurements: [photos.md, benchmarks.md]
  - Reference:
      - reference/commands.md
      - reference/python.md
      - reference/experiment.md
      - reference/data-keys.md
      - reference/label-table.md
      - reference/images.md
      - reference/data-sets.md
      - reference/combinations.md
      - reference/rounds.md
      - reference/site-yaml.md
      - reference/disclosure.md
      - reference/settings.md
      - reference/limits.md
      - reference/outputs.md
      - reference/report-json.md
      - reference/report-ranking.md
      - reference/measurements.md
      - reference/timings.md
      - reference/how-logistic-works.md
      - reference/architecture.md
      - reference/glossary.md
  - Contribute: [repository/CONTRIBUTING.md, repository/CHANGELOG.md]

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

# Without web fonts and without repo_url, the pages load nothing from other hosts.
theme:
  name: material
  font: false
  features: [content.code.copy, navigation.footer, search.highlight, toc.follow]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}
extra: {generator: false}
extra_css: [images/site.css]

markdown_extensions:
  - attr_list
  - mkdocs-click
  - pymdownx.highlight
  - pymdownx.superfences
  - tables
  - toc:
      permalink: true
      toc_depth: 3
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}  # the anchors of GitHub

plugins:
  - search: {separator: '[\s\-_,:()\[\]/]+|\.(?!\d)'}  # also finds secure_aggregation and rounds.floor by their words
  - mkdocstrings:
      handlers:
        python:
          paths: [.]
          options:
            docstring_style: null
            extensions: [scripts/docstring_lists.py]
            filters: ["!^_"]
            group_by_category: false
            heading_level: 3
            members_order: [__all__, source]
            separate_signature: true
            show_bases: true
            show_if_no_docstring: true
            show_root_toc_entry: false
            show_signature_annotations: true
            show_source: false
            show_symbol_type_heading: true
