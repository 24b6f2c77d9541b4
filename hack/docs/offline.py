"""MkDocs hooks that make the site work without network access, and verify that it does.

A logged warning fails the build, because mkdocs.yml enables strict mode.
"""

import logging
import os
import re
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import urlsplit

from mkdocs.structure.files import File
from mkdocs.utils import get_relative_url

MERMAID_URI = "assets/javascripts/mermaid.min.js"
# These relations of a link element do not make the browser load the target.
NAVIGATION_RELATIONS = {"alternate", "canonical", "next", "prev"}
CSS_REFERENCE = re.compile(r"""(?:url\(|@import(?!\s*url\())\s*["']?([^"')\s]+)""")
log = logging.getLogger("mkdocs.hooks")


def on_files(files, config, **_):
    """Adds the Mermaid script that the Makefile has downloaded."""
    source = os.path.abspath(os.environ["MERMAID_SCRIPT"])
    files.append(File.generated(config, MERMAID_URI, abs_src_path=source))
    return files


def on_page_content(html, page, **_):
    """Loads Mermaid on pages with diagrams. The theme downloads it only if it is not loaded yet."""
    if '<pre class="mermaid">' not in html:
        return html
    return f'{html}\n<script src="{get_relative_url(MERMAID_URI, page.url)}"></script>'


def on_post_build(config, **_):
    """Reports each page and style sheet that loads a file from another host."""
    site = Path(config.site_dir)
    for path in sorted(site.rglob("*.css")):
        report_remote_urls(path, CSS_REFERENCE.findall(path.read_text(encoding="utf-8")))
    for path in sorted(site.rglob("*.html")):
        page = PageResources()
        page.feed(path.read_text(encoding="utf-8"))
        report_remote_urls(path, page.urls)
        if page.has_diagram and not any(url.endswith(MERMAID_URI) for url in page.urls):
            log.warning("%s has a diagram without Mermaid; use a fenced mermaid block", path)


def report_remote_urls(path, urls):
    for url in urls:
        if urlsplit(url).netloc:
            log.warning("%s loads %s from another host; add the file to the site", path, url)


class PageResources(HTMLParser):
    """Collects the URLs that a browser loads together with a page."""

    def __init__(self):
        super().__init__()
        self.urls = []
        self.has_diagram = False

    def handle_starttag(self, tag, attrs):
        attributes = {name: value or "" for name, value in attrs}
        if "src" in attributes:
            self.urls.append(attributes["src"])
        if tag == "link" and attributes.get("rel") not in NAVIGATION_RELATIONS:
            self.urls.append(attributes.get("href", ""))
        if "mermaid" in attributes.get("class", "").split():
            self.has_diagram = True

    def handle_data(self, data):
        if self.lasttag == "style":
            self.urls += CSS_REFERENCE.findall(data)
