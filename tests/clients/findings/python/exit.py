"""Reports its status with etcd3, and does not expect that its member can be down."""

import time

import etcd3
import grpc
from arguments import ADDRESSES, IS_WRONG, NAME

EXPECTED = () if IS_WRONG else (etcd3.Etcd3Exception, grpc.RpcError)

client = etcd3.client(**ADDRESSES[0], timeout=5)
while True:
    try:
        client.put(f"status/{NAME}", f"{time.time():.0f}")
    except EXPECTED as error:
        print(repr(error), flush=True)
    time.sleep(0.5)
