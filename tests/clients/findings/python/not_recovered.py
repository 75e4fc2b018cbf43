"""Registers a service with etcd3, and ignores the keep-alive's response that its lease is gone."""

import time

import etcd3
import grpc
from arguments import ADDRESSES, IS_WRONG, NAME

client = etcd3.client(**ADDRESSES[0], timeout=2)


def register():
    lease = client.lease(5)
    client.put(f"services/api/{NAME}", f"{NAME}:8080", lease=lease)
    return lease


lease = None
while True:
    try:
        if lease is None:
            lease = register()
        elif lease.refresh()[0].TTL <= 0 and not IS_WRONG:
            lease = None
    except (etcd3.Etcd3Exception, grpc.RpcError) as error:
        print(repr(error), flush=True)
    time.sleep(1)
