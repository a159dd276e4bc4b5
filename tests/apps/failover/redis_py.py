# Follows the settings of the guide. apps.py says what it prints.
import itertools
import sys
import time

for n in itertools.islice(itertools.count(), 10**6):
    try:
        client.rpush(sys.argv[1], n)  # noqa: F821
        print("ok", n, flush=True)
    except redis.RedisError as error:  # noqa: F821
        print("error", n, repr(error), flush=True)
    time.sleep(0.02)
