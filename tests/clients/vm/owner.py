"""The manual's commands, and the owner's machine on which they run."""

import os
from pathlib import Path

from harness import shell
from manual import outputs, pages

PROGRAMS = Path(os.environ["STRONGROOM"]).parent


def printed(page, words):
    """The page's first command with these words."""
    blocks = pages.blocks(pages.part(page))
    return next(it for block in blocks for it in pages.commands(block) if words in it)


def laptop(command, programs=PROGRAMS):
    environment = {"PATH": f"{programs}:/usr/bin:/bin", "HOME": os.getcwd(), "STRONGROOM_CONFIG": os.path.abspath("prod/client.json")}
    return shell(command, env=environment, inherit_env=False)


def printed_block(page, words):
    """The page's first block with these words."""
    return next(it for it in pages.blocks(pages.part(page)) if words in it)


def assert_is_shown(page, words, output):
    """The page shows this output below its first block with these words."""
    blocks = pages.blocks_with_outputs(pages.part(page))
    outputs.assert_matches(next(shown for block, shown in blocks if words in block), output)
