"""redis-py: a cache, a lock, a leaderboard, a stream's consumer group, pub/sub, a script and the cluster client."""
import os
from concurrent.futures import ThreadPoolExecutor

import redis

PORT = int(os.environ['KVD_PORT'])
r = redis.Redis(port=PORT, decode_responses=True)

r.pipeline().hset('session:1', mapping={'user': 'u1', 'visits': 1}).expire('session:1', 600).sadd('online', 1).execute()
assert r.hincrby('session:1', 'visits') == 2 and r.hgetall('session:1') == {'user': 'u1', 'visits': '2'}
assert 0 < r.ttl('session:1') <= 600 and list(r.scan_iter('session:*', _type='hash')) == ['session:1']


def add_under_lock(_):
    with r.lock('lock', timeout=30, sleep=0.005):
        r.set('guarded', int(r.get('guarded') or 0) + 1)


def add_under_watch(pipe):
    size = pipe.llen('watched')
    pipe.multi()
    pipe.rpush('watched', size)


with ThreadPoolExecutor(4) as pool:
    list(pool.map(add_under_lock, range(20)))
    list(pool.map(lambda _: r.transaction(add_under_watch, 'watched'), range(20)))
    assert r.get('guarded') == '20' and r.lrange('watched', 0, -1) == [str(i) for i in range(20)]

    r.xgroup_create('events', 'readers', mkstream=True)
    waiting = pool.submit(r.xreadgroup, 'readers', 'first', {'events': '>'}, block=30000)
    event = r.xadd('events', {'kind': 'login'})
    assert waiting.result() == [['events', [(event, {'kind': 'login'})]]]
    assert r.xautoclaim('events', 'readers', 'second', 0, justid=True) == [event] and r.xack('events', 'readers', event)

r.zadd('monday', {'p1': 3, 'p2': 1})
r.zadd('tuesday', {'p2': 5})
r.zunionstore('week', ['monday', 'tuesday'])
assert r.zrevrange('week', 0, -1, withscores=True) == [('p2', 6), ('p1', 3)]

subscriber = redis.Redis(host='127.0.0.2', port=PORT).pubsub()
subscriber.psubscribe('news.*')
assert subscriber.get_message(timeout=30)['type'] == 'psubscribe'
r.publish('news.today', 'text')
assert subscriber.get_message(timeout=30)['data'] == b'text'

move = r.register_script("return redis.call('RPUSH', KEYS[2], redis.call('ZPOPMAX', KEYS[1])[1])")
assert move(['week', 'winners']) == 1 and r.blpop('winners', 1) == ('winners', 'p2')

other = redis.Redis(port=PORT, db=3)
assert other.get('guarded') is None and other.set('guarded', 'other') and r.get('guarded') == '20'

cluster = redis.RedisCluster(host='127.0.0.1', port=PORT + 2, decode_responses=True)
assert cluster.hget('session:1', 'user') == 'u1' and cluster.xread({'events': 0})[0][1][0][0] == event
cluster.zadd('{board}a', {'p': 1})
assert cluster.zunionstore('{board}all', ['{board}a', '{board}b']) == 1
