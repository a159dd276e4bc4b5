# Follows the settings of the guide. apps.py says what it prints.
import itertools
import sys
import time

for n in itertools.islice(itertools.count(), 10**6):
    try:
        if sys.argv[1].endswith("-replica"):
            role, _ = client.pipeline(transaction=False).role().llen("redis-py").execute()  # noqa: F821
            assert n > 0 or role[0] == b"slave", role
        else:
            client.rpush(sys.argv[1], n)  # noqa: F821
        print("ok", n, flush=True)
    except redis.RedisError as error:  # noqa: F821
        print("error", n, repr(error), flush=True)
    time.sleep(0.02)
