# The manual as a website: `cargo xtask manual`. hooks.py takes the navigation from docs/README.md.
site_name: Coracle manual
docs_dir: ../../docs
hooks: [hooks.py]
# Learning platforms and simple web servers do not serve a directory's index.html.
use_directory_urls: false
strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  custom_dir: theme
  # The theme would load its fonts from another host.
  font: false
  logo: assets/icon.svg
  favicon: assets/icon.svg
  features: [content.code.copy, navigation.footer, navigation.sections, search.highlight]
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: custom, accent: custom }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: custom, accent: custom }
extra_css: [assets/manual.css]

markdown_extensions:
  - toc: { permalink: "#", toc_depth: 3 }

plugins:
  - search:
      separator: '[\s\-_,:;!?=\[\]()"`/]+|\.(?!\d)|&[lg]t;'
      pipeline: [trimmer, stopWordFilter]
      fields: { title: { boost: 10.0 } }

extra:
  generator: false
  # Factors for search scores: pages that explain a term rank above those that only mention it.
  boosts:
    concepts.md: 2
    tls.md: 1.5
    troubleshooting.md: 1.2
    README.md: 0.3
    architecture.md: 0.5
    changelog.md: 0.1
    contributing.md: 0.5
    laboratory-api.md: 0.6
    lessons.md: 0.6
    results/compatibility.md: 0.4
    results/errors.md: 0.6
