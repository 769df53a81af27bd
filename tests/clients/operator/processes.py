"""The processes in a seed's PID namespace, and its firewalls."""

from harness import shell
from harness.namespaces import processes


def services(kind):
    """The id and arguments of each `strongroom KIND` that runs."""
    return {pid: arguments for pid, arguments, _ in processes() if arguments[1:2] == [kind]}


def drop_packets(table, matches, *inside):
    """Drops the incoming packets that fit one of nftables' `matches`. Returns the function that ends this."""
    rules = "".join(f"{match} drop; " for match in matches)
    shell(f"nft 'table ip {table} {{ chain in {{ type filter hook input priority 0; {rules} }}; }}'", *inside)
    return lambda: shell(f"nft delete table ip {table}", *inside)
