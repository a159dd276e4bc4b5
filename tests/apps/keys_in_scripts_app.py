"""Flask-Limiter's reset() and the flush() of Django Channels, whose scripts call KEYS."""
import asyncio
import os

import redis
from channels_redis.core import RedisChannelLayer
from flask import Flask
from flask_limiter import Limiter

URL = f'redis://127.0.0.1:{os.environ["KVD_PORT"]}/12'
plain = redis.Redis.from_url(URL)
plain.set('unrelated', 1)

app = Flask(__name__)
limiter = Limiter(lambda: 'client', app=app, default_limits=['2 per hour'], storage_uri=URL)
app.add_url_rule('/', view_func=lambda: 'ok')
assert [app.test_client().get('/').status_code for _ in range(3)] == [200, 200, 429]
limiter.reset()
assert app.test_client().get('/').status_code == 200
limiter.reset()


async def channels():
    layer = RedisChannelLayer(hosts=[URL])
    for i in range(200):
        await layer.send(f'channel{i}', {'type': 'message', 'n': i})
    await layer.group_add('group', 'channel0')
    assert (await layer.receive('channel7'))['n'] == 7
    await layer.flush()


asyncio.run(channels())
assert plain.keys() == [b'unrelated']
