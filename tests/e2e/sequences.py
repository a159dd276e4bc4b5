"""Prints random command sequences on collections for differential.c: sequences.py COMMANDS_PER_TYPE SEED.

A template is a command in which <name> stands for a random word of WORDS[name], a|b for either, [..] for an optional
part and {..} for one to four repetitions. Some commands lose or gain a word, or get a key of another type.
"""
import random
import re
import sys

LONG = ['"p"*256', '"p"*257', '"p"*300', '"p"*700', '"pq"*300']
WORDS = {
    'i': '0 0 1 1 2 3 5 -1 -1 -2 -3 70 100 -100'.split(),
    'n': '0 1 1 2 3 10 100 -1'.split(),
    'm': 'a b c d e 1 2 3 -5 10 "" "\\x00" "a\\x00" "\\xff"'.split() + LONG,
    'v': 'a a b b c 1 2 7 1.5 9223372036854775807 ""'.split(),
    'int': '1 2 3 4 5 6 -7 100'.split(),
    'score': '0 1 1 2 3 -1 1.5 0.1 1e20 -1e-5 inf -inf +inf'.split(),
    'bound': '-inf -inf +inf +inf 0 1 (1 2 (3 -1 (0 1.5 (inf (-inf -0'.split(),
    'lex': '- - + + [a (a [c (d [ ( [1 "[p" "(pq" "[\\xff"'.split() + ['[' + 'p' * n for n in (256, 257, 300)],
    'glob': '* a* ? [a-c] p*'.split(),
    'id': [f'{ms}-{seq}' for ms in range(1, 9) for seq in (0, 1)] + ['0', '3', '5', '20'],
    'next': [],  # rises through a round
    'from': '- - - 0 2 (2-0 4-1 (5 +'.split(),
    'to': '+ + + 9 3 (6-1 5-0 -'.split(),
    'group': ['g1', 'g1', 'g1', 'g2'],
    'who': ['c1', 'c2', 'c3', '"c"*400'],
    'bad': 'x "" 1.5 -1 0 nan 99999999999999999999 -9223372036854775808 9223372036854775807 ( LIMIT COUNT'.split(),
}
GENERIC = '''TYPE <k>; DEL <k>; RENAME <k> <k>; RENAMENX <k> <k>; COPY <k> <k> [REPLACE]; EXPIRE <k> 100000|100000|-1
    PERSIST <k>; TTL <k>; EXISTS <k> <k>; GET <k>; MGET <k> <k>; SET <k> v NX|XX|GET; MSET <k> v; INCR <k>
    APPEND <k> v; GETDEL <k>; GETEX <k>; STRLEN <k>; SETBIT <k> 1 1; BITOP OR <k> <k>; LCS <k> <k>; BITCOUNT <k>'''
TYPES = {
    'set': '''SADD <k> {<m>}; SADD <k> {<m>}; SADD <k> {<int>}; SADD <k> {<int>}; SREM <k> {<m>}; SMEMBERS <k>
        SISMEMBER <k> <m>; SMISMEMBER <k> {<m>}; SCARD <k>; SMOVE <k> <k> <m>; !SPOP <k> 0|1000|-1|x
        SRANDMEMBER <k> [1000|0|-3|2]; SINTER|SUNION|SDIFF {<k>}; SINTERSTORE|SUNIONSTORE|SDIFFSTORE <k> {<k>}
        SINTERCARD 2 <k> <k> [LIMIT <n>]; !SSCAN <k> 0 [MATCH <glob>] COUNT 1000|1000|0
        !SORT <k> ALPHA [DESC] STORE sorted; !SORT <k> BY none STORE sorted; LRANGE sorted 0 -1''',
    'hash': '''HSET <k> {<m> <v>}; HSET <k> {<int> <v>}; HMSET <k> {<m> <v>}; HSETNX <k> <m> <v>; HGET <k> <m>
        HMGET <k> {<m>}; HDEL <k> {<m>}; HLEN <k>; HSTRLEN <k> <m>; HEXISTS <k> <m>; HKEYS|HVALS|HGETALL <k>
        HINCRBY <k> <m> <i>; HINCRBYFLOAT <k> <m> <score>; HRANDFIELD <k> [1000|0|-3|2 [WITHVALUES]]
        !HSCAN <k> 0 [MATCH <glob>] COUNT 1000''',
    'list': '''LPUSH|RPUSH <k> {<v>}; LPUSH|RPUSH <k> {<v> <int>}; RPUSH <k> {<int>}; LPUSHX|RPUSHX <k> {<m>}
        RPUSH <k> {<v> <v> <v> <v> <v> <v> <v> <v> <v> <v> <v> <v>}; LPOP|RPOP <k> [<n>]; LLEN <k>; LINDEX <k> <i>
        LSET <k> <i> <v>; LRANGE <k> <i> <i>; LRANGE <k> 0 -1; LRANGE <k> 0 -1; LTRIM <k> <i> <i>
        LINSERT <k> BEFORE|AFTER <v> <m>; LREM <k> <i> <v>; LPOS <k> <v> [RANK <i>] [COUNT <n>] [MAXLEN <n>]
        LMOVE <k> <k> LEFT|RIGHT LEFT|RIGHT; RPOPLPUSH <k> <k>; LMPOP 2 <k> <k> LEFT|RIGHT [COUNT <n>]
        !SORT|SORT_RO <k> [BY none] [LIMIT <i> <i>] [DESC] [GET #] [STORE <k>]''',
    'sort': '''!RPUSH <k> {<int>}; !RPUSH <k> {<int>}; LPOP <k> 3; !ZADD z <score> <int>; DEL w<int> h<int>
        !SET w<int> <score>; !SET w<int> <int>; !SET v<int> <v>; !HSET h<int> n <score> t <v>; !SET w<int>-> 1
        !SORT|SORT_RO <k> BY w*|h*->n|v*|h*|w*-> [LIMIT <i> <n>] [DESC] {GET #|v*|h*->t|h*->|w*->n|plain}
        !SORT|SORT_RO <k> BY v*|h*->t ALPHA [DESC] [GET v*]; !SORT z [BY w*|none] [DESC] [GET h*->t] STORE sorted
        !SORT <k> BY w* GET w* STORE w1|sorted; LRANGE sorted 0 -1''',
    'zset': '''ZADD <k> {<score> <m>}; ZADD <k> {<score> <m>}; ZADD <k> {<score> <int>}; ZINCRBY <k> <score> <m>
        ZADD <k> [NX|XX] [GT|LT] [CH] {<score> <m>}; ZADD <k> [NX|XX|GT|LT] INCR <score> <m>; ZREM <k> {<m>}
        ZCARD <k>; ZSCORE <k> <m>; ZMSCORE <k> {<m>}; ZRANK|ZREVRANK <k> <m>; ZCOUNT <k> <bound> <bound>
        ZRANGE <k> 0 -1 WITHSCORES; ZRANGE <k> <i> <i> [REV] [WITHSCORES]; ZREVRANGE <k> <i> <i> [WITHSCORES]
        ZRANGE <k> <bound> <bound> BYSCORE [REV] [LIMIT <n> <n>] [WITHSCORES]; ZRANGESTORE <k> <k> <i> <i> [REV]
        ZRANGEBYSCORE|ZREVRANGEBYSCORE <k> <bound> <bound> [WITHSCORES] [LIMIT <n> <n>]; ZREMRANGEBYRANK <k> <i> <i>
        ZRANGESTORE <k> <k> <bound> <bound> BYSCORE; ZREMRANGEBYSCORE <k> <bound> <bound>; ZPOPMIN|ZPOPMAX <k> [<n>]
        ZMPOP 2 <k> <k> MIN|MAX [COUNT <n>]; ZRANDMEMBER <k> [1000|0|-3|2 [WITHSCORES]]; !SADD <k> a b 1
        !ZSCAN <k> 0 [MATCH <glob>] COUNT 1000; ZDIFF 2 <k> <k> [WITHSCORES]; ZDIFFSTORE <k> 2 <k> <k>
        ZUNION|ZINTER 2 <k> <k> [WEIGHTS <int> <int>] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]; SORT <k>
        ZUNIONSTORE|ZINTERSTORE <k> 3 <k> <k> <k> [WEIGHTS 1 2 0.5] [AGGREGATE SUM|MIN|MAX]
        ZINTERCARD 2 <k> <k> [LIMIT <n>]''',
    'lex': '''!ZADD <k> {0 <m>}; !ZADD <k> {0 <m>}; ZREM <k> <m>; ZLEXCOUNT <k> <lex> <lex>
        ZRANGEBYLEX|ZREVRANGEBYLEX <k> <lex> <lex> [LIMIT <n> <n>]; ZRANGE <k> <lex> <lex> BYLEX [REV]
        ZREMRANGEBYLEX <k> <lex> <lex>; ZRANGESTORE <k> <k> <lex> <lex> BYLEX; ZRANK <k> <m>; ZPOPMIN|ZPOPMAX <k>''',
    'stream': '''XADD <k> <next> {<v> <v>}; XADD <k> <next> <m> <v>; XADD <k> <next> f v; XADD <k> <id> f v; XLEN <k>
        XADD <k> [NOMKSTREAM] MAXLEN [=] 0|3|9|9 <next> f v; XADD <k> MINID <id> <next> f v; XDEL <k> {<id>}
        XRANGE <k> <from> <to> [COUNT <n>]; XREVRANGE <k> <to> <from> [COUNT <n>]; XTRIM <k> MAXLEN|MINID [=] <int>
        XSETID <k> <id> [ENTRIESADDED <n>] [MAXDELETEDID <id>]; XREAD [COUNT <n>] STREAMS <k> <k> <id> 0|$
        XGROUP CREATE <k> <group> 0|0|$|3 [MKSTREAM] [ENTRIESREAD <n>]; XGROUP CREATE <k> g1 0 MKSTREAM
        XGROUP SETID <k> <group> 0|$|3 [ENTRIESREAD <n>]; XGROUP CREATECONSUMER|DELCONSUMER <k> <group> <who>
        XGROUP DESTROY <k> g2|g3; XREADGROUP GROUP <group> <who> [COUNT <n>] [NOACK] STREAMS <k> >|>|0|3
        XREADGROUP GROUP g1 <who> COUNT 2 STREAMS <k> >; XREADGROUP GROUP g1 <who> COUNT 1 STREAMS <k> <k> > >
        XACK <k> <group> {<id>}; XPENDING <k> <group>; XPENDING <k> <group> [IDLE 0|1000000] <from> <to> <n> [<who>]
        !XCLAIM <k> <group> <who> 0|0|1000000 {<id>} [IDLE 2000000] [RETRYCOUNT <n>] [FORCE] [JUSTID] [LASTID <id>]
        !XAUTOCLAIM <k> <group> <who> 0|0|1000000|x <from> [COUNT <n>] [JUSTID]; XINFO GROUPS <k>
        XINFO CONSUMERS <k> <group>; XINFO STREAM <k> [FULL [COUNT <n>]]''',
}
# Inside the reply of EXEC no exception can excuse a difference.
UNORDERED = re.compile(r'(SMEMBERS|SINTER|SUNION|SDIFF|.SCAN|HGETALL|HKEYS|HVALS|SPOP|.RAND\w+|XPENDING|XINFO)( |$)')
ROUND = 200


def expand(template: str, keys: list[str], dice: random.Random) -> list[str]:
    while '[' in template:
        template = re.sub(r'\[([^][]*)\]', lambda m: dice.choice(['', m[1]]), template)
    template = re.sub(r'\{(.*?)\}', lambda m: ' '.join([m[1]] * dice.randint(1, 4)), template)
    words = [dice.choice(word.split('|')) for word in template.split()]
    return [re.sub(r'<(\w+)>', lambda m: dice.choice(keys if m[1] == 'k' else WORDS[m[1]]), w) for w in words]


def command(templates: str, keys: list[str], dice: random.Random, may_err: bool) -> str:
    template = dice.choice(re.split(r'[;\n]\s*', templates))
    words = expand(template.lstrip('!'), keys, dice)
    if template[0] != '!' and may_err and dice.randrange(8) == 0:  # '!': a mistake could make it random
        at = dice.randrange(1, len(words) + 1)
        words[at:at + dice.randrange(2)] = dice.choice([[], [dice.choice(WORDS['bad'])], ['{t}string']])
    return ' '.join(words)


def sequence(templates: str, count: int, dice: random.Random) -> None:
    for start in range(0, count, ROUND):
        keys = ['{t}a', '{t}a', '{t}b', '{t}c'] if start // ROUND % 3 else ['foo', 'foo', 'bar', 'baz']
        print('FLUSHALL\nSET {t}string text')
        for step in range(ROUND):
            WORDS['next'] = [f'{1 + step // 12}-*', str(1 + step // 12)]
            kind = dice.randrange(25)
            if kind == 0:
                queued = [command(templates, keys, dice, False) for _ in range(5)]
                print('\n'.join(['MULTI'] + [c for c in queued if not UNORDERED.match(c)] + ['EXEC']))
            else:
                print(command(GENERIC if kind == 1 else templates, keys, dice, kind > 1))


if __name__ == '__main__':
    for name, type_templates in TYPES.items():
        sequence(type_templates, int(sys.argv[1]), random.Random(f'{name} {sys.argv[2]}'))
