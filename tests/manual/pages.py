"""Builds the manual's site, and checks that it has every page, that its links lead somewhere, and that the search has the pages."""

import html.parser
import pathlib
import subprocess
import urllib.parse


class Page(html.parser.HTMLParser):
    def __init__(self, path: pathlib.Path) -> None:
        super().__init__()
        self.anchors, self.links = {""}, []
        self.feed(path.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.anchors |= {value for name, value in attrs if name == "id"}
        self.links += [value for name, value in attrs if name in ("href", "src") and tag != "base"]


def check(root: pathlib.Path) -> None:
    built = subprocess.run([root / "scripts/docs"], check=True, text=True, stderr=subprocess.PIPE, stdout=subprocess.DEVNULL)
    # mdBook only warns about text such as <name>, which a browser would hide.
    assert "WARN" not in built.stderr, built.stderr
    site = root / "target/site"
    pages = {path: Page(path) for path in site.rglob("*.html")}
    index = next(site.glob("searchindex*.js")).read_text()
    for source in (root / "docs").rglob("*.md"):
        name = source.relative_to(root).with_suffix(".html")
        assert site / name in pages and str(name) in index, f"the site or its search lacks {name}"
    broken = []
    for path, page in pages.items():
        for link in page.links:
            url = urllib.parse.urlsplit(link)
            if url.scheme:
                continue
            target = (path.parent / url.path).resolve() if url.path else path
            if not target.exists() or (target in pages and urllib.parse.unquote(url.fragment) not in pages[target].anchors):
                broken.append(f"{path.relative_to(site)}: {link}")
    assert not broken, "these links lead nowhere:\n" + "\n".join(broken)
