"""The client of collections.sh: collections_check.py PORT check | fill KEYSPACE."""
import sys
import time

import redis

port, action = int(sys.argv[1]), sys.argv[2]
r = redis.Redis(port=port, db=sys.argv[3] if len(sys.argv) > 3 else 0)
MANY = 3000


def refused(text, *command):
    try:
        r.execute_command(*command)
    except redis.ResponseError as error:
        assert text in str(error), error
    else:
        raise AssertionError(f'{command[0]} was not refused')


def until(condition):
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def scans_return_what_stays():
    r.hset('h', mapping={f'f{i}': i for i in range(MANY)})
    seen = []
    for step, (field, _) in enumerate(r.hscan_iter('h', count=50)):
        seen.append(field)
        if step % 50 == 0:
            r.hset('h', f'new{step}', 1)
            r.hdel('h', field)
    assert sorted(f for f in seen if f.startswith(b'f')) == sorted(b'f%d' % i for i in range(MANY))


def random_members_are_members():
    members = {b'm%d' % i for i in range(MANY)}
    r.sadd('s', *members)
    assert len(set(r.srandmember('s', 100)) & members) == 100
    assert len({m for _ in range(5) for m in r.srandmember('s', -100)} & members) > 300
    popped = [r.spop('s') for _ in range(20)] + r.spop('s', 100) + r.spop('s', MANY - 130) + r.spop('s', 100)
    assert sorted(popped) == sorted(members) and not r.exists('s')


def long_ranges():
    r.zadd('z', {f'm{i}': i // 3 for i in range(MANY)})
    order = sorted((i // 3, b'm%d' % i) for i in range(MANY))
    assert r.zrange('z', 700, 2900) == [m for _, m in order[700:2901]]
    assert r.zrank('z', order[2000][1]) == 2000 and r.zcount('z', '(10', 500) == 1470
    r.rpush('l', *range(MANY))
    r.ltrim('l', 100, -101)
    r.linsert('l', 'BEFORE', 1000, 'x')
    r.lrem('l', 1, 2000)
    assert r.lrange('l', 0, -1) == [b'%d' % i if i != 'x' else b'x' for i in
                                    [*range(100, 1000), 'x', *range(1000, 2000), *range(2001, MANY - 100)]]
    with r.pipeline() as p:
        for _ in range(1000):
            p.xadd('x', {'f': 'v'}, maxlen=555)
        ids = p.execute()
    assert ids == sorted(set(ids), key=lambda i: tuple(map(int, i.split(b'-'))))
    assert [i for i, _ in r.xrange('x')] == ids[-600:]


def no_element_outlives_its_key():
    for key in 'short', 'k' * 600:
        for end in (lambda: r.delete(key)), (lambda: r.set(key, 1) and r.delete(key)), r.flushdb, \
                (lambda: r.pexpire(key, 1) and until(lambda: not r.exists(key))):
            r.sadd(key, 'old')
            end()
            assert r.sadd(key, 'old', 'new') == 2 and r.srem(key, 'old', 'new') == 2


def limits_change_nothing():
    for _ in range(17):
        r.rpush('big', 'v' * (1 << 20))
    refused('returns more than 15 MiB (applied: no)', 'LPOP', 'big', 17)
    refused('MiB (applied: no)', 'EVAL', 'return redis.call("COPY", KEYS[1], KEYS[2])', 2, 'big', '{big}copy')
    refused('limit.value', 'RPUSH', 'big', 'v' * ((8 << 20) + 1))
    assert r.llen('big') == 17 and not r.exists('{big}copy') and r.delete('big')
    r.sadd('one', 'm')
    refused('more than', 'SRANDMEMBER', 'one', -10 ** 15)
    for command in 'DEBUG', 'MODULE', 'JSON.GET':
        refused('kvd does not support', command, 'k')


def databases_are_made_once():
    connections = [redis.Connection(port=port) for _ in range(5)]
    for c in connections:
        c.send_packed_command(c.pack_commands([('SELECT', 15), ('MULTI',), ('INCR', 'n'), ('EXEC',)]))
    assert sorted([c.read_response() for _ in range(4)][3][0] for c in connections) == [1, 2, 3, 4, 5]
    assert redis.Redis(port=port, db='db15').get('n') == b'5' and r.get('n') is None
    assert redis.Redis(port=port, db=15).client_info()['db'] == 15
    assert redis.Redis(port=port, db=2).get('n') is None  # an id is no number


def fill():
    turn = r.incr('turn')
    for key in 'a', 'a\0', 'ab', 'a\0\0b', '0' * 200, '0' * 200 + '2', 'k' * 600:
        r.rpush(key, key, turn)
    r.set('s' * 1000, 'a long key')
    r.delete('set')
    r.sadd('set', *range(turn, 600), b'\xff\t\n', '')
    r.spop('set', 5)
    r.hset('hash', mapping={f'f{i}': turn for i in range(600)} | {'n' * 500: b'\0\xfe'})
    r.expire('hash', 100000)
    r.zadd('zset', {f'm{i}': i / 7 + turn for i in range(600)} | {'top': float('inf')})
    r.zpopmin('zset', 3)
    r.rpush('list', *['v' * 3000] * 600)
    with r.pipeline() as p:
        for i in range(600):
            p.xadd('stream', {'i': i, 'turn': turn})
        p.xgroup_create('stream', f'g{turn}', 0).xgroup_create('empty', f'g{turn}', '$', mkstream=True)
        p.xreadgroup(f'g{turn}', 'worker', {'stream': '>'}, 550).xgroup_createconsumer('stream', f'g{turn}', 'idle')
        ids = p.execute()
    r.xack('stream', f'g{turn}', ids[0])
    r.xdel('stream', ids[599])
    fill_by_scripts(turn)


def fill_by_scripts(turn):
    """Plain writes to the same key stand in the log before some of the batches, and make a few of them conflict."""
    script = """redis.call('rpush', 'scripted-list', redis.call('incr', KEYS[1]))
        if ARGV[2] == '0' then redis.call('del', 'scripted-set') end
        return redis.call('sadd', 'scripted-set', ARGV[1] .. ARGV[2])"""
    plain = r.connection_pool.get_connection('INCR')
    for i in range(20):
        plain.send_command('INCR', 'scripted' if i % 10 == 0 else 'scripted-apart')
        r.eval(script, 1, 'scripted', turn, i)
        plain.read_response()


def check():
    for test in (scans_return_what_stays, random_members_are_members, long_ranges, no_element_outlives_its_key,
                 limits_change_nothing, databases_are_made_once):
        test()
        print('ok:', test.__name__)


{'check': check, 'fill': fill}[action]()
