"""redis-py's RedisCluster sees and flushes all keys. With the argument `moving`, leaders change meanwhile."""
import logging
import os
import sys
import time

from redis import RedisCluster, ResponseError

logging.disable()  # redis-py logs every redirect
IS_MOVING = sys.argv[1:] == ['moving']
KEYS = {f'k{i}'.encode() for i in range(300)}
client = RedisCluster('127.0.0.1', int(os.environ['KVD_PORT']) + 2)


def repeated(command, **options):
    """KEYS and FLUSHALL fail if they may be inexact. An application then asks for the masters again, and repeats."""
    for _ in range(200):
        try:
            return command(**options)
        except ResponseError as error:
            assert IS_MOVING and 'changed their master' in str(error), error
            client.nodes_manager.initialize()
            time.sleep(0.2)
    raise AssertionError('it fails for ever')


repeated(client.flushall)
for _ in range(5 if IS_MOVING else 1):
    for key in KEYS:
        client.set(key, 1)
    assert set(client.scan_iter(count=5)) == KEYS
    assert sorted(repeated(client.keys, target_nodes=RedisCluster.PRIMARIES)) == sorted(KEYS)
    assert IS_MOVING or client.dbsize(target_nodes=RedisCluster.PRIMARIES) == len(KEYS)
    repeated(client.flushall)
    assert not any(client.exists(key) for key in KEYS)
