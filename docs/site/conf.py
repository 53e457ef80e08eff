"""Configures Sphinx for the pages that docs/site/sources.py assembles. The site uses Sphinx because its search needs no
server."""

project = "Lapse"
extensions = ["myst_parser", "sphinx_copybutton"]
root_doc = "index"
exclude_patterns = ["_static"]
html_theme = "furo"
html_title = "Lapse"
html_static_path = ["_static"]
html_css_files = ["pages.css"]
html_copy_source = False
smartquotes = False  # Smart quotes would convert the two hyphens of a flag into a dash.
html_show_sphinx = False
html_show_copyright = False
myst_enable_extensions = ["colon_fence"]
myst_heading_anchors = 4
highlight_language = "none"  # The default for code blocks without a language, such as output and diagrams.
