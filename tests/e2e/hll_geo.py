"""Usage: hll_geo.py KVD_PORT REDIS_PORT SCALE SEED. Covers the sizes and values that the differential test does not."""
import math
import random
import sys

import redis

servers = [redis.Connection("127.0.0.1", int(port)) for port in sys.argv[1:3]]
scale = int(sys.argv[3])
random.seed(int(sys.argv[4]))


def ask(server, *words):
    server.send_command(*words)
    try:
        return server.read_response()
    except redis.ResponseError as error:
        return str(error)


def same(*words):
    got, wanted = (ask(server, *words) for server in servers)
    assert got == wanted, f"{str(words)[:300]}: kvd has {str(got)[:300]}, Redis has {str(wanted)[:300]}"
    return got


def elements(count):
    return [random.randbytes(random.randrange(20)) for _ in range(count)]


def sketches_grow_to_the_same_bytes():
    for round in range(2 * scale):
        key, sizes = f"sketch{round}", []
        for count in [50] * 30 + [3] * 200 + [1000, 20000]:
            same("PFADD", key, *elements(count))
            sizes.append(len(same("GET", key)))
            same("PFCOUNT", key, key)
        sparse_max = max(size for size in sizes if size != 12304)
        assert 3000 - 3 * 3 < sparse_max <= 3000 and sizes[-1] == 12304  # an element adds up to three bytes


def merges_give_the_same_bytes():
    for _ in range(20 * scale):
        keys = ["m1", "m2", "m3", "m4"]
        same("DEL", *keys)
        for key in keys:
            count = random.choice([0, 1, 100, 500, 800, 3000])
            if count:
                same("PFADD", key, *elements(count))
        same("PFCOUNT", *keys)
        same("PFMERGE", *keys)
        same("GET", "m1")


def imported_sketches_keep_counting():
    kvd, reference = servers
    ask(reference, "CONFIG", "SET", "hll-sparse-max-bytes", 15000)
    for count in 10, 4000, 100000:
        ask(reference, "DEL", "moved")
        # Adding to a long sparse sketch is slow in Valkey. A merge of short ones gives the same registers.
        parts = [f"part{first}" for first in range(0, count, 500)]
        for part in parts:
            ask(reference, "PFADD", part, *elements(min(count, 500)))
        assert ask(reference, "PFMERGE", "moved", *parts) == b"OK" and ask(reference, "DEL", *parts) == len(parts)
        ask(reference, "PFCOUNT", "moved")
        ask(kvd, "SET", "moved", ask(reference, "GET", "moved"), "EX", 1000)
        same("PFCOUNT", "moved")
        same("PFADD", "moved", *elements(100))
        same("PFCOUNT", "moved")
        assert ask(kvd, "TTL", "moved") > 0


def huge_counts_agree():
    for lowest in 5, 20, 45:
        registers = sum(min(51, lowest + int(random.expovariate(0.7))) << 6 * i for i in range(16384))
        same("SET", "huge", b"HYLL" + bytes(11) + b"\x80" + registers.to_bytes(12288, "little"))
        assert same("PFCOUNT", "huge") > 1 << lowest + 13


def searches_agree():
    regions = [(13, 52, 0.01), (-70, -30, 2), (179, 0, 3), (0, 82, 3), (0, 0, 180)]
    for longitude, latitude, spread in regions:
        def point():
            return ((longitude + random.uniform(-spread, spread) + 180) % 360 - 180,
                    max(-85, min(85, latitude + random.uniform(-1, 1) * min(spread, 85))))

        same("DEL", "places")
        same("GEOADD", "places", *(word for i in range(500 * scale) for word in (*point(), i)))
        same("GEOPOS", "places", *range(100))
        same("GEOHASH", "places", *range(100))
        found = 0
        for _ in range(30 * scale):
            sizes = [spread * 200 * random.random() ** 3 for _ in range(2)]
            shape = random.choice([("BYRADIUS", sizes[0]), ("BYBOX", *sizes)])
            search = ("places", "FROMLONLAT", *point(), *shape, "km")
            found += len(same("GEOSEARCH", *search, "WITHDIST", *random.choice([(), ("DESC",), ("COUNT", 7, "ANY")])))
            same("GEOSEARCHSTORE", "near", *search, "STOREDIST")
            got, wanted = (ask(server, "ZRANGE", "near", 0, -1, "WITHSCORES") for server in servers)
            assert got[::2] == wanted[::2]
            assert all(math.isclose(float(a), float(b), rel_tol=1e-12) for a, b in zip(got[1::2], wanted[1::2]))
        assert found > 30


for check in (sketches_grow_to_the_same_bytes, merges_give_the_same_bytes, imported_sketches_keep_counting,
              huge_counts_agree, searches_agree):
    check()
    print("ok:", check.__name__)
