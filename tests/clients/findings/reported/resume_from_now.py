"""A broken watch is opened again without a revision, and loses what happened in between.

https://github.com/shubhamranjan/dotnet-etcd/pull/310
"""

from gateway import WRONG, Client, Compacted, Mirror, Unavailable, back_off


def main() -> None:
    client = Client()
    mirror = Mirror(client)
    start = mirror.revision + 1
    while True:
        try:
            for event in client.watch(mirror.PREFIX, start):
                mirror.apply(event)
        except Compacted:
            mirror.load()
            start = mirror.revision + 1
        except Unavailable:
            back_off()
            start = 0 if WRONG else mirror.revision + 1


main()
