"""redis-py's RedisCluster sees and flushes all keys. With the argument `moving`, leaders change meanwhile."""
import logging
import os
import sys

from redis import RedisCluster

logging.disable()  # redis-py logs every redirect
IS_MOVING = sys.argv[1:] == ['moving']
KEYS = {f'k{i}'.encode() for i in range(300)}
client = RedisCluster('127.0.0.1', int(os.environ['KVD_PORT']) + 2)
client.flushall()
for _ in range(10 if IS_MOVING else 1):
    for key in KEYS:
        client.set(key, 1)
    assert set(client.scan_iter(count=5)) == KEYS
    assert set(client.keys(target_nodes=RedisCluster.PRIMARIES)) == KEYS
    assert IS_MOVING or client.dbsize(target_nodes=RedisCluster.PRIMARIES) == len(KEYS)
    client.flushall()
    assert not any(client.exists(key) for key in KEYS)
