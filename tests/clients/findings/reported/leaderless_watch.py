"""A watch does not require a leader, and so stays on a member that is cut off from its peers.

https://github.com/cilium/cilium/pull/23590
"""

from gateway import WRONG, Client, Compacted, Mirror, Unavailable, back_off, log


def main() -> None:
    mirror = Mirror(Client())
    watcher = Client(require_leader=not WRONG)
    while True:
        log(f"watching on {watcher.host}")
        try:
            for event in watcher.watch(mirror.PREFIX, mirror.revision + 1, ping=True):
                mirror.apply(event)
        except Compacted:
            mirror.load()
        except Unavailable:
            back_off()


main()
