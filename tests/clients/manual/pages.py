"""Runs every command that pages of docs/ print, in the page's order, in one shell.

Usage: pages.py FOLDER PAGE…, or pages.py FOLDER --but PAGE… for all other pages. Needs root. Each page gets namespaces
of its own: no network, and a read-only root file system but for its folder and /tmp. It also gets a region of one HSM, with
`strongroom env` evaluated, unless its preparation calls `on_servers` or `from_nothing`.

Commands are the blocks marked `sh`, `console`, `bat` or `powershell`, and unmarked ones; mark anything else, as `text` for
example. In a block with prompts, only the lines after a prompt count. A block marked `text output` shows what the block of
commands before it prints, and is compared with that (see outputs.py). There the page's directory is /home/you.

A command runs as printed and must succeed. If it needs more, pages/NAME.sh says so (shell.sh has the functions):

    lines before the first @    prepare the page
    @ WORDS                     the next lines stand in for each command that contains WORDS, and call `run` or `skip`
    @@ WORDS                    the same for a whole block

Sections of a page that need another preparation have a file of their own, and run in a shell of their own under that file's
name. Its first line names them by their `##` headings, as in `# Sections of docs/manual/use/keys.md: Deleted keys; Attestation`.
"""

import os
import re
import shlex
import sys
import textwrap
from dataclasses import dataclass
from pathlib import Path

from harness import execute
from manual.outputs import assert_matches

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
PROMPT = re.compile(r"^(\$ |aws-cloudhsm ?> |Command: +)((?:.*\\\n)*.*)", re.M)
# Their blocks without prompts are synopses. tests/system/tools/coverage.rs checks that each such command is typed.
REFERENCES = ["cloudhsm-cli-commands", "cloudhsm_mgmt_util", "key_mgmt_util"]
# The long forms compile.
LIMIT_SECONDS = "3600" if os.environ.get("STRONGROOM_FULL") == "1" else "600"
PASSED_ON = ["CARGO_HOME", "COMPOSE", "JARS", "JAVA_HOME", "JSIGN", "PROVIDERS", "PYTHONPYCACHEPREFIX", "RUSTUP_HOME", "S3",
             "STRONGROOM_FULL", "WINDOWS_PROGRAM"]
BLOCK_START = "\x1e\n"
SECTIONS = re.compile(r"# Sections of (\S+): (.*)")


@dataclass
class Part:
    """The sections of a page that run in one shell."""

    stem: str
    path: Path
    text: str

    def read_text(self):
        return self.text

    def __str__(self):
        return f"{self.path} ({self.stem})"


def parts():
    """All parts by their names. A page's own part has the sections that no other part names."""
    pages = {page: re.split(r"^(?=## )", page.read_text(), flags=re.M) for page in sorted([ROOT / "README.md", *ROOT.glob("docs/**/*.md")])}
    found = []
    for notes in sorted(HERE.glob("pages/*.sh")):
        if named := SECTIONS.match(notes.read_text()):
            page, headings = ROOT / named[1], named[2].split("; ")
            sections = [it for it in pages[page] if it.split("\n")[0].removeprefix("## ") in headings]
            assert len(sections) == len(headings), f"{page} lacks a section of {notes}, or another part has it"
            pages[page] = [it for it in pages[page] if it not in sections]
            found.append(Part(notes.stem, page, "".join(sections)))
    return found + [Part(page.stem, page, "".join(sections)) for page, sections in pages.items()]


def part(name):
    return next(it for it in parts() if it.stem == name and "docs/spec" not in str(it.path))


def blocks_with_outputs(page):
    """Each block of commands, and the output that the page shows for it, or None."""
    found = []
    for language, text in re.findall(r"^ *```([\w ]*)\n(.*?)^ *```", page.read_text(), re.S | re.M):
        text = textwrap.dedent(text)
        is_synopsis = not language and page.stem in REFERENCES and not PROMPT.search(text)
        if language in ["", "sh", "bash", "shell", "console", "bat", "powershell"] and not is_synopsis:
            found.append((text, None))
        elif language == "text output":
            assert found and found[-1][1] is None, f"{page} shows an output without commands:\n{text}"
            found[-1] = (found[-1][0], text)
    return found

def blocks(page):
    return (block for block, _ in blocks_with_outputs(page))

def commands(block):
    if PROMPT.search(block):
        for prompt, line in PROMPT.findall(block):
            yield line if prompt == "$ " else f"enter {shlex.quote(line)}"
        return
    command = ""
    for line in block.splitlines():
        command += line + "\n"
        is_open = line.endswith("\\") or execute("bash", "-nc", command).stderr
        if command.strip() and not is_open:
            yield command.strip()
            command = ""
    assert not command.strip(), f"not a command: {command}"

def script(page):
    """The shell script for a page; None if it prints no command."""
    notes = HERE / "pages" / f"{page.stem}.sh"
    text = notes.read_text() if notes.exists() and any(blocks(page)) else ""
    preparation, *rest = re.split(r"^(@@?) (.*)\n", text, flags=re.M)
    hooks = list(zip(rest[::3], rest[1::3], rest[2::3]))
    unused = set(hooks)

    def hook(kind, printed):
        found = next((it for it in hooks if it[0] == kind and it[1] in printed), None)
        unused.discard(found)
        return found and found[2]

    lines = []
    for block in blocks(page):
        whole = hook("@@", block)
        steps = [(block, whole)] if whole else [(it, hook("@", it) or "run") for it in commands(block)]
        lines += ["begin_block", *(f"begin {shlex.quote(printed)}\n{body}\nend" for printed, body in steps)]
    assert not unused, f"{notes} names commands that {page} does not print: {[it[1] for it in unused]}"
    region = "" if re.search("^(on_(empty_)?servers|from_nothing)", preparation, re.M) else "on_region"
    return "\n".join(['. "$ROOT/tests/clients/manual/shell.sh"', region, preparation, *lines]) if lines else None

def check_outputs(page, folder):
    """Returns how many outputs the page shows."""
    log = (folder / "page.log").read_text(errors="replace").replace(str(folder), "/home/you")
    printed = [re.sub("\x02.*?\x03\n", "", part, flags=re.S) for part in log.split(BLOCK_START)[1:]]
    pairs = [(shown, output) for (_, shown), output in zip(blocks_with_outputs(page), printed, strict=True) if shown]
    for shown, output in pairs:
        assert_matches(shown, output)
    return len(pairs)

def passes(page, folder):
    text = script(page)
    if text is None:
        return True
    folder.mkdir()
    (folder / "page.sh").write_text(text)
    environment = {name: os.environ[name] for name in PASSED_ON if name in os.environ}
    path = [ROOT / "target/release", Path(sys.executable).parent, os.environ["PATH"], "/usr/sbin"]
    environment.update(PATH=":".join(map(str, path)), ROOT=ROOT, PAGE=page.path, HOME=folder, TMPDIR=folder)
    apart = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    with open(folder / "page.log", "w") as log:
        ran = execute("timeout", "-sKILL", LIMIT_SECONDS, *apart, "bash", "page.sh", cwd=folder, env=environment, inherit_env=False,
                      stdout=log, stderr=log)
    if ran.returncode:
        print(f"{page} FAILED:\n{(folder / 'page.log').read_text(errors='replace')[-2000:]}")
        return False
    try:
        outputs = check_outputs(page, folder)
    except AssertionError as difference:
        print(f"{page} FAILED: {difference}")
        return False
    done = (folder / "page.done").read_text().splitlines()
    print(f"{page.stem}: {done.count('ran')} ran, {outputs} outputs match", *(it for it in done if it != "ran"), sep="\n  ", flush=True)
    return True

if __name__ == "__main__":
    base, *names = sys.argv[1:]
    pages = [page for page in parts() if (page.stem in names) != ("--but" in names)]
    assert set(names) - {"--but"} <= {it.stem for it in parts()}, names
    sys.exit(not all([passes(page, Path(base) / f"{page.path.parent.name}-{page.stem}") for page in pages]))
