"""Gives kvd and Valkey the same random rules and commands, and prints where their answers differ.

usage: acl.py SEED ROUNDS

kvd differs on purpose in these points:
- It shows no digests of passwords.
- Administrative commands also need the right `admin`, and SCRIPT FLUSH needs `write` on all keyspaces.
- HGETEX with an option needs write access, COPY needs the selected database, and PFMERGE without a source needs its
  destination. Valkey 9.1.0 forgets all three.
- A SORT whose patterns are forbidden is refused when it is queued, and not at EXEC.
"""
import hashlib
import itertools
import random
import re
import sys

from cross_path_clients import generated
from resp_lib import Error, Redis, command

SEED, ROUNDS = map(int, sys.argv[1:3])
VALKEY = 9
KEYS = ["app:1", "app:2", "apple", "log:1", "b", "{app}:x"]
KEY_PATTERNS = ["*", "app:*", "app*", "app:[12]", "a*1", "?", "log:*", "*:*", "b", "{app}*", "[^a]*", "app\\:1", ""]
CHANNELS = ["news", "news.eu", "new*", "news.*", "*", "jobs"]
OF_REDIS_8 = {b"delex", b"digest", b"increx", b"xackdel", b"xdelex", b"xnack", b"kv.quorum", b"cluster|migration"}
MISTAKES = ["+nothing", "-get|x", "+@nothing", "%~a", "%X~a", "%RR~a", "~a b", "&a b", "db=", "db=1,", "db=a", "db=-1",
            "+config|nothing", "+get|", "(+get", "(on)", "(+get (+set))", "word", "#abc", "#" + "A" * 64, "+", "-@",
            "!" + "0" * 64, "+config|set|x", ")"]
DENIAL = re.compile(rb"NOPERM.*|ACL failure in script: .*?(?= script: )|\w+ option of SORT denied.*permissions")
SCRIPT = "return redis.call(unpack(ARGV))"
differences = []


def normalized(reply):
    """Later releases of Valkey 9.1 leave two default flags out."""
    if isinstance(reply, list):
        return [normalized(item) for item in reply if item not in (b"sanitize-payload", b"skip-sanitize-payload")]
    if isinstance(reply, bytes) and reply.startswith(b"user "):
        return re.sub(rb" ((skip-)?sanitize-payload|alldbs)", b"", re.sub(rb"#[0-9a-f]{64}", b"#(argon2id)", reply))
    return b"(digest)" if isinstance(reply, bytes) and re.fullmatch(rb"[0-9a-f]{64}|\(argon2id\)", reply) else reply


def compare(what, got, wanted):
    if got != wanted:
        differences.append(f"{str(what)[:600]}\n    kvd:    {str(got)[:600]}\n    Valkey: {str(wanted)[:600]}")


def pipeline(client, commands):
    client.socket.sendall(b"".join(command(*words) for words in commands))
    return [client.read() for _ in commands]


def both(*words, shape=normalized):
    got, wanted = (shape(admin(*words)) for admin in admins)
    compare(words, got, wanted)
    return wanted


def selector_rules(r):
    choices = [lambda: r.choice("++-") + "@" + r.choice(CATEGORIES), lambda: r.choice("++-") + r.choice(NAMES),
               lambda: r.choice("+-") + r.choice(["get", "SET", "eval", "multi", "exec", "xinfo", "client", "select"]),
               lambda: r.choice(["~", "~", "%R~", "%W~", "%rw~"]) + r.choice(KEY_PATTERNS[1:]),
               lambda: r.choice(["~", "%R~", "%W~"]) + r.choice(KEY_PATTERNS), lambda: "&" + r.choice(CHANNELS),
               lambda: r.choice(["allkeys", "resetkeys", "allchannels", "resetchannels", "nocommands", "allcommands",
                                 "+select|1", "+get|app:1", "db=0", "db=1,0", "db=2", "alldbs", "resetdbs"])]
    first = r.choice([["+@all"], ["+@all"], ["+@read", "+@write", "+@scripting", "+@transaction"], []])
    return first + [r.choice(choices)() for _ in range(r.randrange(7))]


def user_rules(r):
    rules = selector_rules(r)
    for _ in range(r.choice([0, 0, 1, 2])):
        words = ("(" + " ".join(selector_rules(r)) + ")")
        rules += r.choice([[words], words.split()])
    return rules + ["clearselectors"] * (r.random() < 0.05)


def other_commands(r):
    """These are commands that the grammar of data commands lacks."""
    channel, other, key = r.choice(CHANNELS), r.choice(CHANNELS), r.choice(KEYS)
    return [["PUBLISH", channel, "m"], ["SPUBLISH", channel, "m"], ["PING"], ["ECHO", "a"], ["TIME"], ["DBSIZE"],
            ["KEYS", "*"], ["SCAN", 0], ["MEMORY", "USAGE", key], ["OBJECT", "ENCODING", key], ["PUBSUB", "NUMPAT"],
            ["SORT", key, "BY", r.choice(["nosort", "app:*"])], ["SORT_RO", key, "GET", r.choice(["#", "app:*"])],
            ["SET", key, "v", "GET"], ["FLUSHDB"], ["FLUSHALL"]], [
            ["SUBSCRIBE", channel, other], ["PSUBSCRIBE", channel], ["SSUBSCRIBE", channel], ["UNSUBSCRIBE", channel],
            ["SELECT", r.randrange(3)], ["WATCH", key], ["EVAL", "", 1, key], ["EVAL_RO", "", 1, key], ["MULTI"],
            ["BLMOVE", key, "b", "LEFT", "LEFT", 0], ["BZPOPMIN", key, 0], ["BLMPOP", 0, 2, "b", key, "LEFT"],
            ["FCALL", "f", 1, key], ["BLPOP", key, "b", 0], ["XREAD", "STREAMS", key, "0"], ["AUTH", "a"], ["EXEC"]]


def is_comparable(words):
    name = words[0].lower()
    if name in (b"script", b"function") or name not in SUPPORTED_BY_VALKEY:
        return False
    is_lax = name in (b"hgetex", b"copy") or (name == b"pfmerge" and len(words) == 2)
    return not is_lax and b"BLOCK" not in map(bytes.upper, words)


def well_formed(commands):
    """Malformed commands do not run, and the servers may differ on which of their words are keys."""
    commands = [words for words in commands if not words[0].upper().startswith((b"BL", b"BR", b"BZ"))]
    replies = pipeline(admins[1], commands)
    return [words for words, reply in zip(commands, replies)
            if not isinstance(reply, Error) or reply.startswith(b"-WRONGTYPE")]


def denial(reply):
    if isinstance(reply, list):
        return next(filter(None, map(denial, reply)), None)
    found = isinstance(reply, Error) and DENIAL.search(reply)
    return found[0] if found else None


def run_round(number):
    r = random.Random(f"{SEED} {number}")
    both("ACL", "SETUSER", "u", "reset", "on", "nopass")
    for _ in range(3):
        both("ACL", "SETUSER", "u", *user_rules(r))
    both("ACL", "GETUSER", "u")
    rules = both("ACL", "LIST")[-1]
    stream = generated(r.randrange(1 << 30), number, KEYS)
    data = [c.words for c in itertools.islice(stream, 80) if is_comparable(c.words)]
    stream.close()
    data = well_formed(data)
    runnable, others = other_commands(r)
    dry = [["ACL", "DRYRUN", "u", *words] for words in data + runnable + others + r.sample(SAMPLES, 40)]
    for words, got, wanted in zip(dry, *(pipeline(admin, dry) for admin in admins)):
        compare((rules, words), got, wanted)

    commands = []
    has_multi = admins[1]("ACL", "DRYRUN", "u", "MULTI") == b"OK"
    for words in data + [[str(word).encode() for word in words] for words in runnable]:
        in_script = ["EVAL", SCRIPT, 0, *words]
        wraps = has_multi and not words[0].upper().startswith(b"SORT")
        is_script = words[0].upper().startswith((b"EVAL", b"FCALL", b"SCRIPT", b"FUNCTION"))
        in_multi = [["MULTI"], words, ["EXEC"]] if wraps else [words]
        commands += r.choice([[words], [words if is_script else in_script], in_multi])
    users = [Redis(r.randint(1, 3)), Redis(VALKEY)]
    replies = [pipeline(user, [["AUTH", "u", "any"], *commands]) for user in users]
    for words, got, wanted in zip([["AUTH"], *commands], *replies):
        compare((rules, words), denial(got), denial(wanted))
    counts["denied"] += sum(bool(denial(reply)) for reply in replies[1])
    counts["all"] += len(commands)
    for user in users:
        user.close()


def compare_subcommands():
    both("ACL", "CAT")
    supported = {row[0] for row in admins[0]("COMMAND")} - OF_REDIS_8
    for category in CATEGORIES:
        both("ACL", "CAT", category, shape=lambda names: sorted(
            name for name in names if name.split(b"|")[0] in supported and name not in OF_REDIS_8
            and (name, category) not in UNLIKE))
    lines = ("CAT none; GENPASS 0; GENPASS 4097; GENPASS x; GETUSER none; LOG x; DELUSER none; DELUSER default; "
             "DRYRUN none GET a; GETUSER; USERS x; DRYRUN default NONE; DRYRUN default GET; SETUSER; NONE; WHOAMI; "
             "SETUSER new; GETUSER new; USERS; LIST; GETUSER default")
    for words in map(str.split, lines.split(";")):
        both("ACL", *words)
    for bits in ([], [1], [5], [4096]):
        both("ACL", "GENPASS", *bits, shape=lambda password: re.sub(rb"[0-9a-f]", b"0", password))
    assert admins[0]("ACL", "GENPASS") != admins[0]("ACL", "GENPASS")
    for mistake in MISTAKES:
        both("ACL", "SETUSER", "new", "+get", mistake)
    for name in NAMES:
        assert admins[0]("ACL", "SETUSER", "new", "-" + name, "word").endswith(b"'word': Syntax error"), name
    for name in (name for name in NAMES if "|" in name):
        for count in range(5):
            both("ACL", "DRYRUN", "default", *name.split("|"), *["a"] * count)
    both("ACL", "GETUSER", "new")
    both("ACL", "DELUSER", "new", "none", "new")


def compare_passwords():
    digest = hashlib.sha256(b"second one").hexdigest()
    steps = [[">first"], ["on"], ["#" + digest], [">first", ">second one"], ["<first"], ["off"], ["on", "nopass"],
             [">third"], ["#" + digest, "!" + hashlib.sha256(b"third").hexdigest()], ["<second one"], ["reset"]]
    for rules in steps:
        both("ACL", "SETUSER", "p", *rules)
        both("ACL", "GETUSER", "p")
        both("ACL", "LIST")
        for password in ("first", "second one", "third", digest):
            clients = [Redis(2), Redis(VALKEY)]
            for client in clients:
                client.send("AUTH", "p", password)
            compare((rules, password), *(client.read() for client in clients))
    both("ACL", "DELUSER", "p")


def compare_log():
    def entries(log):
        fields = [dict(zip(entry[::2], entry[1::2])) for entry in log]
        compared = (b"count", b"reason", b"context", b"object", b"username")
        # redis-py converts these fields of every entry to numbers.
        numbers = b"id age idle db sub psub multi qbuf qbuf-free obl argv-mem oll omem tot-mem".split()
        clients = [dict(pair.split(b"=", 1) for pair in f[b"client-info"].split()) for f in fields]
        return [[list(f), *(f[name] for name in compared), client.get(b"addr", b"").split(b":")[0],
                 [name for name in numbers if not client.get(name, b"").lstrip(b"-").isdigit()]]
                for f, client in zip(fields, clients)]

    def rejections(info):
        return sorted(re.findall(rb"cmdstat_(get|incr|select|publish):.*rejected_calls=(\d+)", info))

    both("ACL", "SETUSER", "u", "reset", "on", ">pw", "~app:*", "&news", "db=0", "+@all", "-incr", "-client|id")
    both("ACL", "LOG", "RESET")
    both("CONFIG", "RESETSTAT")
    commands = [["AUTH", "u", "wrong"], ["AUTH", "u", "pw"], ["GET", "b"], ["INCR", "app:1"], ["GET", "b"],
                ["SELECT", 1], ["CLIENT", "ID"], ["PUBLISH", "jobs", "m"], ["MULTI"], ["GET", "log:1"], ["EXEC"],
                ["EVAL", "return redis.pcall('get', 'apple')", 1, "app:1"],
                ["EVAL", "return {redis.acl_check_cmd('get', 'b'), redis.acl_check_cmd('mget', 'app:1', 'b'), "
                         "redis.acl_check_cmd('set', 'app:1', 1)}", 0]]
    clients = [Redis(1), Redis(VALKEY)]
    compare(commands, *(pipeline(client, commands[:-2]) for client in clients))
    both("INFO", "commandstats", shape=rejections)  # kvd does not count the commands of scripts.
    compare(commands, *(pipeline(client, commands[-2:]) for client in clients))
    for count in ([], [2], [0], [-1]):
        both("ACL", "LOG", *count, shape=entries)


admins = [Redis(1), Redis(VALKEY)]
CATEGORIES = [name.decode() for name in admins[1]("ACL", "CAT")]
NAMES = sorted(name.decode() for name in admins[1]("COMMAND", "LIST"))
SUPPORTED_BY_VALKEY = {name.encode() for name in NAMES}
# As in Redis 7, WAIT and WAITAOF do not count as blocking.
UNLIKE = {(b"wait", "blocking"), (b"waitaof", "blocking")}
SAMPLES = [[*row[0].split(b"|"), *["app:1"] * (abs(row[1]) - 2)] for parent in admins[1]("COMMAND") for row in parent[9]
           if b"@admin" not in row[6] and b"@write" not in row[6] and parent[0] not in (b"module", b"commandlog")
           and row[0] != b"script|flush"]
counts = {"denied": 0, "all": 0}
compare_subcommands()
compare_passwords()
compare_log()
for round_number in range(ROUNDS):
    run_round(round_number)
print(f"{counts['all']} commands ran, of which Valkey refused {counts['denied']}")
assert counts["all"] / 10 < counts["denied"] < counts["all"] * 9 / 10, "the rules must allow some, and forbid some"
sys.exit("\n".join(differences[:8]) or None)
