"""Usage: command_table.py KVD_PORT REFERENCE_PORT [redis-8]

Prints each difference between the two servers' command tables. The reference is Valkey, or Redis 8.8 for the commands
that Valkey lacks."""
import sys
from pathlib import Path

import redis

OWN_COMMANDS = {"kv.quorum"}
OF_REDIS_8 = {"delex", "digest", "increx", "xackdel", "xdelex", "xnack"}
IS_REDIS_8 = sys.argv[3:] == ["redis-8"]
# As in Redis: MULTI and WATCH do not abort a transaction, scripts cannot call WAIT, and the slow log keeps its name.
UNLIKE_VALKEY = {"multi, flags", "watch, flags", "select, flags", "exec, flags", "wait, flags", "wait, categories",
                 "waitaof, flags", "waitaof, categories"}
FIELDS = ("name", "arity", "flags", "first key", "last key", "key step", "categories")
SUBCOMMANDS = 9

# COMMAND DOCS nests too deeply for hiredis, which redis-py uses where it is installed.
kvd, reference = (redis.Connection("127.0.0.1", int(port), decode_responses=True,
                                   parser_class=redis.connection.PythonParser) for port in sys.argv[1:3])
differences = []


def ask(server, *words):
    server.send_command(*words)
    try:
        return server.read_response()
    except redis.ResponseError as error:
        return str(error)


def pairs(flat):
    return dict(zip(flat[::2], flat[1::2]))


def by_name(rows):
    return {row[0]: row for row in rows}


def compare(what, got, wanted):
    if (got != wanted) != (what in UNLIKE_VALKEY):
        differences.append(f"{what}: kvd has {got}, the reference has {wanted}")


def compare_info(got, wanted):
    for i, field in enumerate(FIELDS):
        compare(f"{got[0]}, {field}", got[i], wanted[i])
    listed = by_name(got[SUBCOMMANDS])
    with_keys = {name: row for name, row in by_name(wanted[SUBCOMMANDS]).items() if row[3] != 0}
    compare(f"{got[0]}, subcommands with keys", sorted(listed), sorted(with_keys))
    for name in listed.keys() & with_keys.keys():
        compare_info(listed[name], with_keys[name])


infos, wanted_infos = (by_name(ask(server, "COMMAND", "INFO")) for server in (kvd, reference))
docs, wanted_docs = (pairs(ask(server, "COMMAND", "DOCS")) for server in (kvd, reference))
assert len(infos) > 190 and infos.keys() == docs.keys()
compared = OF_REDIS_8 if IS_REDIS_8 else infos.keys() - OWN_COMMANDS - OF_REDIS_8
assert IS_REDIS_8 or infos.keys() - wanted_infos.keys() == OWN_COMMANDS | OF_REDIS_8, infos.keys() - wanted_infos.keys()
for command in sorted(compared):
    compare_info(infos[command], wanted_infos[command])
    compare(f"{command}, group", pairs(docs[command])["group"], pairs(wanted_docs[command])["group"])

for line in ("WATCH a b", "SPUBLISH c m", "ECHO a", "XGROUP DESTROY s g", "OBJECT ENCODING a", "MEMORY USAGE a",
             "SORT a STORE b", "EVAL s 2 a b c", "ZUNIONSTORE a 2 b c", "XREAD STREAMS a b 0 0",
             "GEORADIUS a 0 0 1 m", "GEORADIUS a 0 0 1 m STOREDIST c", "GEORADIUSBYMEMBER a STORE 1 m STORE b"):
    compare(f"keys of {line}", *(ask(server, "COMMAND", "GETKEYS", *line.split()) for server in (kvd, reference)))


def sample(name, arity):
    """A line of that command whose keys are all found."""
    words = name.split("|")
    rest = {"xread": "STREAMS a 0", "xreadgroup": "GROUP g c STREAMS a >", "blmpop": "0 1 a LEFT", "sort": "a STORE b",
            "bzmpop": "0 1 a MIN", "georadius": "a 0 0 1 m STORE b", "georadiusbymember": "a x 1 m STORE b",
            "bitfield": "a GET u8 0", "delex": "a IFEQ v", "zrank": "a m", "zrevrank": "a m"}.get(name)
    return words + (rest.split() if rest else ["1"] * (abs(arity) - len(words) + 2 * (arity < 0)))


for row in map(infos.get, compared):
    for name, arity, flags, first_key, *_ in row[SUBCOMMANDS] or [row]:
        if first_key or "movablekeys" in flags:
            words = ["COMMAND", "GETKEYSANDFLAGS", *sample(name, arity)]
            compare(" ".join(words), ask(kvd, *words), ask(reference, *words))
for category in () if IS_REDIS_8 else ("bitmap", "GEO", "hash", "list", "none"):
    compare(f"@{category}", *(sorted(ask(server, "COMMAND", "LIST", "FILTERBY", "ACLCAT", category))
                              for server in (kvd, reference)))

# Whatever kvd lacks, it says so. SCRIPT and FUNCTION have one error for a wrong name and a wrong number of arguments.
for name in sorted(ask(reference, "COMMAND", "LIST")):
    words = name.upper().split("|")
    if name in infos or (words[1:] == ["HELP"] and words[0].lower() in infos):
        continue
    reply, manual = str(ask(kvd, *words, *["x"] * 9)), ask(kvd, words[0], "HELP")
    is_listed = isinstance(manual, list) and any(line.split()[:1] == words[-1:] for line in manual)
    if "unknown" in reply and "kvd does not support" not in reply and not is_listed:
        differences.append(f"{name} gets: {reply}")


def options_of(arguments):
    for argument in map(pairs, arguments):
        yield from [argument["token"].upper()] if "token" in argument else []
        yield from options_of(argument.get("arguments", []))


# The same holds for options. The sources spell each option that kvd has, and these lines use those that it lacks.
LACKING = ("XADD s IDMP p 1 * f v", "XADD s IDMPAUTO p * f v", "XREADGROUP GROUP g c CLAIM 1 STREAMS s >",
           "GEOSEARCH g BYPOLYGON 3 0 0 0 1 1 1", "GEOSEARCHSTORE d g BYPOLYGON 3 0 0 0 1 1 1",
           "ZUNION 1 z AGGREGATE COUNT", "ZINTERSTORE d 1 z AGGREGATE COUNT")
sources = "".join(path.read_text().upper() for path in Path("server").rglob("*.[ch]"))
for name in infos.keys() & wanted_docs.keys():
    unknown = [word for word in options_of(pairs(wanted_docs[name]).get("arguments", [])) if f'"{word}"' not in sources]
    differences += [f"{name} {word} is neither supported nor named" for word in unknown]
for line in LACKING:
    replies = [ask(kvd, *line.split()), ask(kvd, "EVAL", "return redis.pcall(unpack(ARGV))", 0, *line.split())]
    differences += [f"{line} gets: {reply}" for reply in replies if "kvd does not support" not in str(reply)]

sys.exit("\n".join(differences) or None)
