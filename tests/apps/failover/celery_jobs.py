# Follows the settings of the guide. apps.py says what it prints.
import os
import sys
import time

celery = app  # noqa: F821


@celery.task(name="note")
def note(n):
    os.write(1, b"ran %d\n" % n)


if __name__ == "__main__" and sys.argv[1] == "worker":
    celery.worker_main(["--quiet", "worker", "--concurrency=2", "--loglevel=WARNING", "--without-mingle"])
elif __name__ == "__main__":
    for n in range(10**6):
        try:
            note.delay(n)
            print("ok", n, flush=True)
        except Exception as error:
            print("error", n, repr(error), flush=True)
        time.sleep(0.05)
