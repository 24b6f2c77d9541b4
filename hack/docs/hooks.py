"""MkDocs hooks that generate the reference pages and adapt Markdown that was written for GitHub.

A logged warning fails the build, because mkdocs.yml enables strict mode.
"""

import logging
import re
import subprocess
from pathlib import Path

from markdown_it import MarkdownIt

ROOT = Path(__file__).resolve().parents[2]
log = logging.getLogger("mkdocs.hooks")


def on_page_markdown(markdown, page, config, **_):
    """Expands `<!-- generate:NAME -->` comments, and adapts lists and links."""
    markdown = re.sub(r"<!-- generate:(\S+) -->", lambda match: generate(match[1]), markdown)
    # Python-Markdown would end a list at a comment.
    markdown = re.sub(r"(?m)^ *<!-- test:\S+ -->\n", "", markdown)
    markdown = normalize_lists(markdown)
    if page.file.src_uri == "reference/api.md":
        # The generator keeps the line breaks of Go comments. Its own breaks follow a space.
        markdown = re.sub(r"(?<=\S)<br />", " ", markdown)
    return re.sub(
        r"(?<=\]\()\.\./[^)#\s]*",
        lambda match: resolve_link(match[0], page, config.repo_url),
        markdown,
    )


def normalize_lists(markdown):
    """Gives every list item the leading blank line and four-space indent that MkDocs requires."""
    lines = markdown.split("\n")
    for token in MarkdownIt().parse(markdown):
        if token.type != "list_item_open":
            continue
        first, end = token.map
        marker = f"{token.info}{token.markup} "
        lines[first] = "\n" + lines[first]
        for index in range(first + 1, end):
            lines[index] = " " * (4 - len(marker)) + lines[index]
    return "\n".join(lines)


def resolve_link(link, page, repo_url):
    """Returns the repository URL for a path outside docs/, and any other path unchanged."""
    target = (Path(page.file.abs_src_path).parent / link).resolve()
    if target.is_relative_to(ROOT / "docs"):
        return link
    if not target.is_relative_to(ROOT) or not target.exists():
        log.warning("%s links to %s, which is not in the repository", page.file.src_uri, link)
        return link
    view = "tree" if target.is_dir() else "blob"
    return f"{repo_url}/{view}/main/{target.relative_to(ROOT)}"


def generate(name):
    """Returns the reference for "chart-values" or for the binary with that name."""
    return render_chart_values() if name == "chart-values" else render_command(name, [])


def render_command(binary, path):
    """Returns a section with the help of a command, followed by those of its subcommands."""
    help_text = subprocess.check_output([ROOT / "bin" / binary, *path, "--help"], text=True)
    heading = f"{'#' * (len(path) + 1)} {' '.join(path)}" if path else "## Overview"
    sections = [f"{heading}\n\n```{{ .text .no-copy }}\n{help_text}```\n"]
    listings = re.findall(r"(?m)^\w.*[Cc]ommands:\n((?:  .+\n)+)", help_text)
    if not path and not listings:
        log.warning("the help of %s lists no commands; update render_command", binary)
    for line in "".join(listings).splitlines():
        name = line.split()[0]
        if name not in ("completion", "help"):
            sections.append(render_command(binary, [*path, name]))
    return "\n".join(sections)


def render_chart_values():
    """Returns one section for each top-level key of values.yaml, including its comments."""
    values = (ROOT / "charts/baokms/values.yaml").read_text(encoding="utf-8")
    blocks = re.finditer(r"(?m)(?:^#.*\n)*^(\w+):.*\n(?: .*\n|\n)*", values)
    return "\n".join(f"## {block[1]}\n\n```yaml\n{block[0].strip()}\n```\n" for block in blocks)
