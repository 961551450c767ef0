"""Prints the seat's page: ttyd's terminal below a bar. ttyd serves only one file, so the handouts are embedded."""

import json
import os
import re
from pathlib import Path

import mistune
import tomllib

HERE = Path(__file__).parent
SCRIPTS = ["bar.js", "clipboard.js", "connection.js", "page.js"]


def read(name: str) -> str:
    return (HERE / name).read_text(encoding="utf-8")


def course_title() -> str:
    """The start screen reports a course that can't be read."""
    try:
        text = Path(os.environ["REPLAB_COURSE"], "course.toml").read_text(encoding="utf-8-sig")
        return str(tomllib.loads(text)["title"])
    except (KeyError, OSError, ValueError):
        return "PostgreSQL replication"


def render_handout(name: str, title: str) -> str:
    body = str(mistune.html(read(name)))
    # The seat doesn't have the manual's other pages.
    body = re.sub(r'<a href="(?!https://|#)[^"]*">(.*?)</a>', r"\1", body)
    body = re.sub(r"<h([23])>(.*?)</h\1>", with_anchor, body)
    head = f'<meta charset="utf-8"><title>{title}</title><style>{read("handout.css")}</style>'
    return f'<!DOCTYPE html><html lang="en">{head}{body}</html>'


def with_anchor(heading: re.Match[str]) -> str:
    """The anchor is the one that GitHub gives a heading, which the Markdown's links use."""
    level, text = heading.groups()
    anchor = re.sub(r"<.*?>|[^\w -]", "", text.lower()).replace(" ", "-")
    return f'<h{level} id="{anchor}">{text}</h{level}>'


def render_page() -> str:
    seat = {
        "course": course_title(),
        "login": os.environ["JUPYTERHUB_USER"],
        "isTeacher": "SEAT_IS_TEACHER" in os.environ,
        "hub": os.environ.get("JUPYTERHUB_HOST", "") + os.environ.get("JUPYTERHUB_BASE_URL", "/") + "hub/",
        "cheatSheet": render_handout("cheat-sheet.md", "Cheat sheet"),
        "checklist": render_handout("checklist.md", "Checklist"),
        "checks": read("checks.sql"),
    }
    # Without a "<", no text can end the script.
    data = json.dumps(seat).replace("<", r"\u003c")
    scripts = "".join(map(read, SCRIPTS))
    additions = f"<style>{read('page.css')}</style><script>const SEAT = {data};\n{scripts}</script>"

    head, body = read("ttyd.html").split("</head>", 1)
    return f"{head}{additions}</head>{body}"


if __name__ == "__main__":
    print(render_page())
